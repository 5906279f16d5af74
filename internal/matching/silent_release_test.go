package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestFilter_silentSelectsWhatTheExplanationCallsSilent(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 8)
		alive := append(f.takeFor("slow", 1, 120), f.takeFor("plain", 1, 0)...)
		for i := range 6 {
			f.takeFor(fmt.Sprint("dead-", i), 1, 15)
		}
		time.Sleep(40 * time.Second)
		e := f.explainQueue("q")
		require.EqualValues(f, 6, e.GetSilent().GetTasks())
		require.NotContains(f, e.GetSummary(), "keeping up")

		filter := &v1.TaskFilter{Silent: true}
		listed, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 4, Filter: filter})
		require.Len(f, listed, 6)
		for _, dry := range []bool{true, false} {
			require.EqualValues(f, 6, f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: filter, DryRun: dry})).GetChanged())
		}
		require.Equal(f, []string{"", ""}, f.complete("q", alive...))
	})
}

func TestExplainQueue_isStalledIfSilentWorkersHoldItsWholeConcurrencyLimit(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Concurrency: new(int32(1))}, func(f *fixture) {
		f.addSome("q", 3)
		f.takeFor("w", 1, 15)
		defer f.handle(1, time.Second, func(task *v1.LeasedTask) { f.complete("q", task) })()
		time.Sleep(time.Minute)
		e := f.explainQueue("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_STALLED, e.GetCause(), e.GetSummary())
		require.Equal(f, e.GetSilent().GetReleaseCommand(), e.GetNextStep())
	})
}
