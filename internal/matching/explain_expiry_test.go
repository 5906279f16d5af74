package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestExplainQueue_foreseesAndCountsExpiredTasks(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, TimeToLive: durationpb.New(41 * time.Second)}, func(f *fixture) {
		f.addSpecs(100, nil)
		require.Contains(f, f.explainQueue("q").GetSummary(), "tasks expire unless they start within its time to live of 41s")
		for i := range 21 {
			task := f.poll("q", 1, time.Second, time.Minute)[0]
			time.Sleep(2 * time.Second)
			if i == 10 {
				require.Contains(f, f.explainQueue("q").GetSummary(), "the backlog takes longer than its time to live of 41s")
			}
			_, err := f.CompleteTasks(f.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
			require.NoError(f, err)
		}
		// The polls keep the partition loaded.
		wait := func(minutes int) {
			for range 2 * minutes {
				require.Empty(f, f.poll("q", 1, 30*time.Second, time.Minute))
			}
		}
		wait(1)
		e := f.explainQueue("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_EXPIRED, e.GetCause())
		require.Equal(f, "79 tasks have lately expired unstarted", e.GetSummary())
		require.EqualValues(f, 79, f.describe("q").GetStats().GetRecentlyExpired())
		wait(5)
		require.Equal(f, "idle", f.explainQueue("q").GetSummary())
	})
}
