package history_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestEvictHistory_removesTheOldestExtrasAndNothingElse(t *testing.T) {
	matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
		const size = 10_000
		end := func(how func(*v1.TaskSpec)) *v1.TaskSpec {
			task := matchingtest.Spec(strings.Repeat("x", size))
			f.Add("q", task)
			how(task)
			time.Sleep(time.Second)
			return task
		}
		cancel := func(task *v1.TaskSpec) { f.Cancel(task) }
		evict := func(keep int64) int64 {
			resp, err := f.EvictHistory(f.Ctx, &v1.EvictHistoryRequest{Namespace: "default", Queue: "q", KeepBytes: keep})
			require.NoError(f, err)
			return resp.GetEvictedBytes()
		}
		isKept := func(task *v1.TaskSpec) bool { return len(f.Get("q", task.Id).GetPayload()) == size }

		// The queue's own setting promises to keep completed tasks, so they are no extras.
		completed := end(func(*v1.TaskSpec) { f.CompleteWith(f.Next(), "done") })
		var cancelled []*v1.TaskSpec
		for range 10 {
			cancelled = append(cancelled, end(cancel))
		}
		require.Zero(f, f.LastEviction())
		require.Nil(f, f.Describe("q").GetKept().GetCompleteSince())
		require.InDelta(f, 4*size, evict(6*size+size/2), size/10)
		require.Zero(f, evict(6*size+size/2), "a repeated call")
		cancelled = append(cancelled, end(cancel))
		for i, task := range cancelled {
			require.Equal(f, i >= 4, isKept(task), "task %d", i)
		}

		require.InDelta(f, 7*size, evict(0), size/10)
		require.True(f, isKept(completed))
		require.NotZero(f, f.LastEviction())
		require.Equal(f, v1.KeptCounts_LIMIT_DISK_SPACE, f.Describe("q").GetKept().GetLimitedBy())
	})
}

func TestDescribe_saysHowFarBackATrimmedHistoryIsComplete(t *testing.T) {
	config := matchingtest.Keeping(1)
	config.KeepCompletedBytes = 35_000
	matchingtest.WithEnds(t, config, func(f *matchingtest.Fixture) {
		var ends []time.Time
		for range 5 {
			f.Add("q", matchingtest.Spec(strings.Repeat("x", 10_000)))
			f.Complete("q", f.Next())
			ends = append(ends, time.Now())
			time.Sleep(time.Minute)
		}
		require.NoError(f, f.WhileUnloaded(f.Ctx, routing.Root("default", "q"), func() error { return nil }))
		kept := f.Describe("q").GetKept()
		require.Equal(f, v1.KeptCounts_LIMIT_KEEP_COMPLETED_BYTES, kept.GetLimitedBy())
		require.Equal(f, []int64{5, 2}, []int64{kept.GetTasks(), kept.GetEmptied()})
		require.WithinDuration(f, ends[1], kept.GetCompleteSince().AsTime(), time.Second)

		time.Sleep(matchingtest.KeptFor - 7*time.Minute/2)
		kept = f.Describe("q").GetKept()
		require.Positive(f, kept.GetCompletedBytes())
		require.Zero(f, kept.GetEmptied())
		require.Nil(f, kept.GetCompleteSince(), "the removed tasks would have gone by now")
	})
}

func TestUpdateQueue_aLowerLimitTrimsAPartitionThatIsNotLoaded(t *testing.T) {
	matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
		for range 5 {
			f.Add("q", matchingtest.Spec(strings.Repeat("x", 10_000)))
			f.Complete("q", f.Next())
		}
		time.Sleep(time.Minute)
		f.UnloadAll("q", 1)
		f.Update("q", &v1.QueueConfig{KeepCompletedBytes: 25_000}, "keep_completed_bytes")
		time.Sleep(time.Minute)
		require.InDelta(f, 20_000, f.Describe("q").GetKept().GetCompletedBytes(), 1000)
	})
}
