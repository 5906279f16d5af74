package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplainQueue_foreseesAndCountsExpiredTasks(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, TimeToLive: durationpb.New(41 * time.Second)}, func(f *matchingtest.Fixture) {
		f.AddSpecs(100, nil)
		require.Contains(f, f.QueueExplanation("q").GetSummary(), "tasks expire unless they start within 41s")
		for i := range 21 {
			task := f.Poll("q", 1, time.Second, time.Minute)[0]
			time.Sleep(2 * time.Second)
			if i == 10 {
				require.Contains(f, f.QueueExplanation("q").GetSummary(), "the backlog takes longer than their time to live of 41s")
			}
			_, err := f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
			require.NoError(f, err)
		}
		// The polls keep the partition loaded.
		wait := func(minutes int) {
			for range 2 * minutes {
				require.Empty(f, f.Poll("q", 1, 30*time.Second, time.Minute))
			}
		}
		wait(1)
		e := f.QueueExplanation("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_EXPIRED, e.GetCause())
		require.Equal(f, "79 tasks recently expired before starting", e.GetSummary())
		require.EqualValues(f, 79, f.Describe("q").GetStats().GetRecentlyExpired())
		wait(5)
		require.Equal(f, "idle", f.QueueExplanation("q").GetSummary())
	})
}

func TestExplainQueue_foreseesTheTimeToLiveOfSingleTasks(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		// At a task a second, 25 of them are in time, and so are the 40 that have a day.
		live := func(d time.Duration) func(int, *v1.TaskSpec) {
			return func(_ int, s *v1.TaskSpec) { s.TimeToLive = durationpb.New(d) }
		}
		f.AddSpecs(40, nil)
		mortal := f.AddSpecs(50, live(65*time.Second+time.Second/2))
		f.AddSpecs(40, live(24*time.Hour))
		require.Contains(f, f.QueueExplanation("q").GetSummary(), "90 ready tasks have a time to live, and the first expires in 1m5s")
		for range 35 {
			tasks := f.Poll("q", 1, time.Second, time.Minute)
			time.Sleep(time.Second)
			f.Complete("q", tasks...)
		}
		e := f.QueueExplanation("q")
		require.Regexp(f, `up to 2\d tasks will expire before starting, the first in 30s`, e.GetSummary())
		require.Contains(f, e.String(), "scale to 2 workers")
		require.Nil(f, e.GetDoneIn())
		require.EqualValues(f, 2, e.GetWorkers().GetToFinishInHour())

		for range 4 {
			f.Poll("q", 1, time.Second, time.Minute)
			time.Sleep(10 * time.Second)
		}
		reason := f.Explain(mortal[49].Id, nil).GetReasons()[0]
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_EXPIRES, reason.GetCause())
		require.Regexp(f, `it expired \d.*s ago, 1m\ds after it was added`, reason.GetText())
	})
}
