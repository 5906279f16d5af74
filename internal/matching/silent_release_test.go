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
		require.NotContains(f, e.GetSummary(), "keeps up")

		filter := &v1.TaskFilter{Silent: true}
		listed, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 4, Filter: filter})
		require.Len(f, listed, 6)
		for _, dry := range []bool{true, false} {
			require.EqualValues(f, 6, f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: filter, DryRun: dry})).GetChanged())
		}
		require.Equal(f, []string{"", ""}, f.complete("q", alive...))
	})
}

func TestUpdateTasks_releasesNoTaskThatAFullQueueWouldDrop(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1, MaxLength: 5, DropOldest: true}, func(f *fixture) {
		f.addSome("q", 3)
		taken := f.takeFor("w", 3, 15)
		require.Len(f, taken, 3)
		f.addSome("q", 4)
		time.Sleep(40 * time.Second)
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: &v1.TaskFilter{Silent: true}}))
		require.Equal(f, []int64{1, 2}, []int64{op.GetChanged(), op.GetSkipped()})
		time.Sleep(5 * time.Second)
		for _, task := range taken {
			require.NotEqual(f, v1.TaskState_TASK_STATE_CANCELLED, f.get("q", task.GetId()).GetState())
		}
		require.Contains(f, f.explainQueue("q").GetSummary(), "a release skips tasks")
	})
}

func TestUpdateTasks_releasesNoPartOfAGroupForLackOfRoom(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true, MaxLength: 5, DropOldest: true}, func(f *fixture) {
		f.addSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		req := pollRequest("q", 3, time.Second)
		req.MaxTasksPerKey = 3
		run, err := f.PollTasks(f.ctx, req)
		require.NoError(f, err)
		require.Len(f, run.GetTasks(), 3)
		f.addSome("q", 4)

		op := f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, All: true}))
		require.Zero(f, op.GetChanged())
		require.Contains(f, op.GetProblem(), "raise its max_length")
		f.update("q", &v1.QueueConfig{MaxLength: 7}, "max_length")
		require.EqualValues(f, 3, f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, All: true})).GetChanged())
	})
}

func TestExplain_makesRoomBeforeItRedrivesTheHeadOfAGroupThatFillsItsQueue(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true, MaxLength: 2, DropOldest: true}, func(f *fixture) {
		inGroup := func(_ int, s *v1.TaskSpec) { s.Key = "k" }
		f.addSpecs(1, inGroup)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.takeFor("w", 1, 0)[0].GetLeaseToken(), NotRetryable: true})
		id := f.addSpecs(1, inGroup)[0].Id
		require.Contains(f, f.explain(id, nil).String(), "queue redrive")
		f.addSpecs(1, inGroup)
		require.Contains(f, f.explain(id, nil).String(), "--max-length 4")
	})
}

func TestUpdateTasks_warnsOfAMoveIntoAQueueThatDropsTasks(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 1)
		f.addSome("to", 1)
		f.update("to", &v1.QueueConfig{MaxLength: 1, DropOldest: true}, "max_length", "drop_oldest")
		op := f.endOf(f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "to", All: true, DryRun: true}))
		require.Contains(f, op.GetProblem(), "drops its oldest tasks above 1")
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
