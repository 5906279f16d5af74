package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestGather_startsAndCountsEachChildOnce(t *testing.T) {
	r := newRig(t)
	r.record(gather(2))
	children := r.last.Messages
	require.Len(t, children, 2)
	r.record(gather(2))
	require.Empty(t, r.last.Messages)
	r.suspend()
	r.report(children[0], rows.OutcomeCompleted)
	r.report(children[0], rows.OutcomeCompleted)
	require.Equal(t, []v1.StepState{waiting, completed, waiting}, r.states())
	r.report(children[1], rows.OutcomeCompleted)
	require.True(t, r.last.Resume)
}

func TestReport_overrulesADeathAndNothingElse(t *testing.T) {
	r := newRig(t)
	r.record(gather(2))
	child := r.last.Messages[0]
	r.report(child, rows.OutcomeDead)
	r.report(child, rows.OutcomeCompleted)
	r.report(child, rows.OutcomeDead)
	require.Equal(t, []v1.StepState{waiting, completed, waiting}, r.states())
}

func TestReport_neverChangesTheChildrenOfACompletedGather(t *testing.T) {
	r := newRig(t)
	lenient := gather(1)
	lenient.IgnoreFailures = true
	r.record(lenient)
	child := r.last.Messages[0]
	r.report(child, rows.OutcomeDead)
	r.report(child, rows.OutcomeCompleted)
	require.Equal(t, []v1.StepState{completed, failed}, r.states())
}

func TestGather_cancelsTheChildrenThatAreLeftAtItsDeadline(t *testing.T) {
	r := newRig(t)
	r.record(gather(2))
	children := r.last.Messages
	r.suspend()
	r.report(children[0], rows.OutcomeCompleted)
	r.do(r.task.Held.JournalTimer(seq))
	require.Equal(t, []routing.TaskID{children[1].ID}, r.sent(rows.MessageCancel))
	require.Equal(t, []v1.StepState{failed, completed, failed}, r.states())
}

func TestGather_afterARedriveRepeatsOnlyTheFailedChildren(t *testing.T) {
	r := newRig(t)
	r.record(gather(3))
	children := r.last.Messages
	for i, outcome := range []rows.Outcome{rows.OutcomeCompleted, rows.OutcomeDead, rows.EndingCancelled.Outcome()} {
		r.report(children[i], outcome)
	}
	r.redrive()
	_, err := r.tryRecord(gather(2))
	require.Equal(t, reason.InvalidStep, reason.Of(err))
	r.record(gather(3))
	require.Equal(t, []routing.TaskID{children[1].ID}, r.sent(rows.MessageRedrive))
	require.Len(t, r.sent(rows.MessageChild), 1)
	r.report(children[2], rows.EndingCancelled.Outcome()) // It has been replaced.
	require.Equal(t, []v1.StepState{waiting, completed, waiting, waiting}, r.states())
}

func TestGather_refusesAChildInTheGroupOfItsCaller(t *testing.T) {
	r := newRig(t)
	r.site.Ordered = true
	record := gather(1)
	record.Children[0].Task.Key = r.task.Constraints.Key
	_, err := r.tryRecord(record)
	require.Equal(t, reason.InvalidStep, reason.Of(err))
	record.Children[0].Queue = "other"
	r.record(record)
}
