package bulk_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestFilter_silentSelectsWhatTheExplanationCallsSilent(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 8)
		alive := append(f.TakeFor("slow", 1, 120), f.TakeFor("plain", 1, 0)...)
		for i := range 6 {
			f.TakeFor(fmt.Sprint("dead-", i), 1, 15)
		}
		time.Sleep(40 * time.Second)
		e := f.QueueExplanation("q")
		require.EqualValues(f, 6, e.GetSilent().GetTasks())
		require.NotContains(f, e.GetSummary(), "keeping up")

		filter := &v1.TaskFilter{Silent: true}
		listed, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 4, Filter: filter})
		require.Len(f, listed, 6)
		for _, dry := range []bool{true, false} {
			require.EqualValues(f, 6, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: filter, DryRun: dry})).GetChanged())
		}
		require.Equal(f, []string{"", ""}, f.Complete("q", alive...))
	})
}

func TestExplainQueue_isStalledIfSilentWorkersHoldItsWholeConcurrencyLimit(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Concurrency: new(int32(1))}, func(f *matchingtest.Fixture) {
		f.AddSome("q", 3)
		f.TakeFor("w", 1, 15)
		defer f.Handle(1, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })()
		time.Sleep(time.Minute)
		e := f.QueueExplanation("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_STALLED, e.GetCause(), e.GetSummary())
		require.Equal(f, e.GetSilent().GetReleaseCommand(), e.GetNextStep())
	})
}
