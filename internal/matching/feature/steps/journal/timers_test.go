package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestTimer_ofAnEarlierWaitResumesNothing(t *testing.T) {
	r := newRig(t)
	r.record(receive("approve"))
	r.suspend()
	r.do(&rows.JournalTimer{At: r.site.Time, Seq: seq, Kind: rows.TimerResume})
	require.False(t, r.last.Resume)
	require.Equal(t, []v1.StepState{waiting}, r.states())
}

func TestTimer_cancelsTheUnfinishedAndDeadChildrenOfAnEndedTask(t *testing.T) {
	r := newRig(t)
	r.record(gather(3))
	children := r.last.Messages
	r.report(children[0], rows.OutcomeCompleted)
	r.report(children[1], rows.OutcomeDead)
	r.task.Gone = true
	r.do(&rows.JournalTimer{Seq: seq, Kind: rows.TimerCancel})
	require.Equal(t, []routing.TaskID{children[1].ID, children[2].ID}, r.sent(rows.MessageCancel))
}

func TestTimer_removesAllRowsOfSmallAndLargeJournals(t *testing.T) {
	for _, children := range []int{1, 300} {
		r := newRig(t)
		r.record(gather(children))
		r.log("batch", "line")
		r.task.Gone = true
		r.do(&rows.JournalTimer{Seq: seq, Kind: rows.TimerRemove})
		require.Zero(t, r.store.Count(rows.SpaceJournals, uid))
	}
}

func TestRedrive_reopensOnlyTheFailuresThatNoStepHasFollowed(t *testing.T) {
	r := newRig(t)
	r.record(failure("ship", true))
	refund := failure("refund", true)
	refund.AfterFailure = true
	r.record(refund)
	r.redrive()
	require.Equal(t, []v1.StepState{failed, retrying}, r.states())
}

func TestRedriveFrom_discardsLaterStepsAndTheSignalOfTheFirst(t *testing.T) {
	r := newRig(t)
	r.record(success("charge", ""))
	r.record(receive("approve"))
	r.signal("approve", "1")
	r.signal("other", "1")
	r.record(gather(1))
	_, err := r.open().RedriveFrom("approve", "")
	require.Equal(t, reason.TaskNotDead, reason.Of(err))
	r.task.State = rows.StoredDead
	_, err = r.open().RedriveFrom("unknown", "")
	require.Equal(t, reason.StepNotFound, reason.Of(err))

	run := r.open()
	discarded, err := run.RedriveFrom("approve", "")
	require.NoError(t, err)
	r.apply(run)
	require.EqualValues(t, 2, discarded.GetDiscarded())
	require.True(t, r.last.Redrive)
	require.Len(t, r.sent(rows.MessageCancel), 1)
	require.Equal(t, []v1.StepState{completed}, r.states())
	require.False(t, r.signal("approve", "2").GetAlreadySent())
	require.True(t, r.signal("other", "1").GetAlreadySent())
}
