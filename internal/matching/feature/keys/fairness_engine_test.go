package keys_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestFairness_holds_over_a_backlog_in_the_store_and_a_restart(t *testing.T) {
	r := matchingtest.NewStore(t, "")
	small := func(o *matching.Options) { o.Limits.WindowTasks = 100 }
	f := matchingtest.NewFixture(t, r, small)
	const big, keys, each = 2000, 10, 20
	for range big / 500 {
		f.Add("q", matchingtest.SharedSpecs(500, "big", 0)...)
	}
	for i := range keys {
		f.Add("q", matchingtest.SharedSpecs(each, fmt.Sprint("small", i), 0)...)
	}
	f.Add("q", matchingtest.SharedSpecs(5, "urgent", 1)...)
	require.NoError(t, f.Stop(f.Ctx))

	f = matchingtest.NewFixture(t, r, small)
	require.Equal(t, "urgent", f.Get("q", f.Poll("q", 1, 0, 0)[0].GetId()).GetFairnessKey())
	done, left := 0, keys*each
	for left > 0 {
		got := f.Poll("q", 20, 0, 0)
		require.NotEmpty(t, got)
		f.Complete("q", got...)
		for i, task := range got {
			if done+i < 4 {
				require.EqualValues(t, 1, task.GetPriority())
			}
			if k := task.GetFairnessKey(); k != "big" && k != "urgent" {
				left--
			}
		}
		done += len(got)
	}
	require.LessOrEqual(t, done, 5+(keys+1)*each*3/2)
}

func TestRateLimit_of_a_queue_over_its_partitions(t *testing.T) {
	tier.Declare(t, tier.CI)
	for _, partitions := range []int{1, 4} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			f.MakeQueue("q", partitions)
			rate := 20.0
			f.Update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
			f.Add("q", matchingtest.SharedSpecs(100, "", 0)...)
			begun := time.Now()
			n := 0
			for n < 50 {
				got := f.Poll("q", 100, 5*time.Second, 0)
				n += len(got)
				f.Complete("q", got...)
			}
			// A burst is no more than a second's, however many partitions there are.
			require.Greater(t, time.Since(begun), time.Duration(float64(n-20)/rate*float64(time.Second)))
			rate = 0
			f.Update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
			require.True(t, f.Describe("q").GetStats().GetRateLimited())

			f.Update("q", &v1.QueueConfig{}, "rate_limit")
			for n < 100 {
				got := f.Poll("q", 100, 5*time.Second, 0)
				require.NotEmpty(t, got)
				n += len(got)
				f.Complete("q", got...)
			}
			require.False(t, f.Describe("q").GetStats().GetRateLimited())
		})
	}
}

func TestRateLimit_of_keys_through_the_queue(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.WindowTasks = 50 })
	zero := 0.0
	f.MakeQueue("q", 1)
	f.Update("q", &v1.QueueConfig{FairnessKeys: []*v1.FairnessKey{{Key: "stopped", RateLimit: &zero}, {Key: "b", Weight: 3}}}, "fairness_keys")
	f.Add("q", matchingtest.SharedSpecs(300, "stopped", 0)...)
	f.Add("q", append(matchingtest.SharedSpecs(200, "a", 0), matchingtest.SharedSpecs(200, "b", 0)...)...)
	n := map[string]int{}
	for range 20 {
		got := f.Poll("q", 10, 5*time.Second, 0)
		require.NotEmpty(t, got)
		for _, task := range got {
			n[task.GetFairnessKey()]++
		}
		f.Complete("q", got...)
	}
	require.Zero(t, n["stopped"])
	require.InDelta(t, 3, float64(n["b"])/float64(n["a"]), 0.3)
	f.Update("q", &v1.QueueConfig{}, "fairness_keys")
	await.True(t, "all tasks are delivered", func() bool {
		got := f.Poll("q", 100, time.Second, 0)
		for _, task := range got {
			n[task.GetFairnessKey()]++
		}
		f.Complete("q", got...)
		return n["stopped"] == 300 && n["a"] == 200 && n["b"] == 200
	})
}

func TestRateLimit_of_a_key_holds_over_the_partitions_of_several_nodes(t *testing.T) {
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	f := fs[0]
	f.MakeQueue("q", 6)
	f.Update("q", &v1.QueueConfig{KeyRateLimit: new(1e-6), FairnessKeys: []*v1.FairnessKey{{Key: "fast", RateLimit: new(1e4)}}}, "key_rate_limit", "fairness_keys")
	for range 12 {
		f.Add("q", slices.Concat(matchingtest.SharedSpecs(5, "a", 0), matchingtest.SharedSpecs(5, "b", 0), matchingtest.SharedSpecs(5, "fast", 0))...)
	}
	n := map[string]int{}
	await.True(t, "every key has had what its limit allows", func() bool {
		for _, f := range fs {
			for _, task := range f.Poll("q", 10, 100*time.Millisecond, 0) {
				n[task.GetFairnessKey()]++
			}
		}
		return n["fast"] == 60 && n["a"] > 0 && n["b"] > 0
	})
	require.Equal(t, map[string]int{"a": 1, "b": 1, "fast": 60}, n)
}

func TestDescribe_shows_priorities_and_partitions(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	f.Add("q", matchingtest.SharedSpecs(100, "", 1)...)
	f.Add("q", matchingtest.SharedSpecs(50, "", 9)...)
	got := f.Poll("q", 10, 5*time.Second, 0)
	require.NotEmpty(t, got)
	d := f.Describe("q")
	require.Len(t, d.GetPriorities(), 2)
	require.EqualValues(t, 1, d.GetPriorities()[0].GetPriority())
	require.EqualValues(t, 5, d.GetPriorities()[1].GetPriority())
	require.EqualValues(t, 150-len(got), d.GetPriorities()[0].GetReady()+d.GetPriorities()[1].GetReady())
	require.EqualValues(t, 150-len(got), d.GetCounts().GetReady())
	require.Positive(t, d.GetPriorities()[0].GetAddRate())
	require.Positive(t, d.GetPriorities()[1].GetBacklogAge().AsDuration())
	require.Len(t, d.GetPollers(), 1)
	require.Len(t, d.GetPartitions(), 4)
	pollers := 0
	for i, p := range d.GetPartitions() {
		require.Equal(t, i == 0, p.Parent == nil)
		require.Zero(t, p.GetParent())
		require.True(t, p.GetLoaded())
		require.Positive(t, p.GetStats().GetAddRate())
		pollers += len(p.GetPollers())
	}
	require.Positive(t, pollers)
}

func TestListQueues_counts_due_tasks_of_a_queue_that_is_not_loaded_as_ready(t *testing.T) {
	r := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, r, nil)
	soon, late := matchingtest.Spec("soon"), matchingtest.Spec("late")
	soon.RunAt = timestamppb.New(time.Now().Add(50 * time.Millisecond))
	late.RunAt = timestamppb.New(time.Now().Add(time.Hour))
	f.Add("q", soon, late)
	require.NoError(t, f.Stop(f.Ctx))
	f = matchingtest.NewFixture(t, r, nil)
	await.True(t, "one task is ready", func() bool {
		resp, err := f.ListQueues(f.Ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 10})
		require.NoError(t, err)
		c := resp.GetQueues()[0].GetCounts()
		require.EqualValues(t, 2, c.GetReady()+c.GetDelayed())
		return c.GetReady() == 1
	})
}

// All partitions change their nodes again and again, the root with them.
func TestRateLimit_of_a_queue_holds_while_its_partitions_move_between_nodes(t *testing.T) {
	tier.Declare(t, tier.CI)
	place := func(by int32) func(routing.Partition) int {
		return func(id routing.Partition) int { return int(id.Number+by) % 3 }
	}
	r, fs := matchingtest.NewCluster(t, 3, place(0), nil)
	f := fs[0]
	f.MakeQueue("q", 6)
	rate := 10.0
	f.Update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
	f.Add("q", matchingtest.SharedSpecs(200, "", 0)...)
	begun := time.Now()
	for n, moves := 0, int32(0); n < 40; {
		got := fs[moves%3].Poll("q", 3, time.Second, 0)
		if n += len(got); len(got) > 0 {
			f.Complete("q", got...)
		}
		require.LessOrEqual(t, float64(n), rate*time.Since(begun).Seconds()+rate, "after %d moves", moves)
		if n/5 > int(moves) {
			moves++
			r.SetOwner(place(moves))
		}
	}
}
