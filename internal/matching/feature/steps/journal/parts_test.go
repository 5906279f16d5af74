package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func partOf(total, offset, children int) *journal.Record {
	record := secondVersion(gather(children))
	record.ChildrenTotal = int32(total)
	record.ChildrenOffset = int32(offset)
	return record
}

func TestGather_inPartsStartsEachChildOnce(t *testing.T) {
	r := newRig(t)
	require.Equal(t, retrying, r.record(partOf(5, 0, 2)).GetState())
	children := r.last.Messages
	r.report(children[0], rows.OutcomeCompleted)
	r.report(children[1], rows.OutcomeDead)
	r.record(secondVersion(success("between", "1")))
	_, err := r.tryRecord(partOf(5, 3, 2))
	require.ErrorContains(t, err, "before position 3")

	r.attempt(2)
	require.Equal(t, retrying, r.record(partOf(5, 0, 3)).GetState())
	require.Len(t, r.last.Messages, 1)
	children = append(children, r.last.Messages...)
	require.Equal(t, waiting, r.record(partOf(5, 3, 2)).GetState())
	children = append(children, r.last.Messages...)
	require.Equal(t, waiting, r.record(partOf(5, 3, 2)).GetState())
	require.Empty(t, r.last.Messages)
	for _, child := range children[2:] {
		r.report(child, rows.OutcomeCompleted)
	}
	require.Equal(t, []v1.StepState{failed, completed, failed, completed, completed, completed, completed}, r.states())

	r.redrive()
	r.record(partOf(5, 0, 2))
	require.Len(t, r.sent(rows.MessageRedrive), 1)
	require.Equal(t, waiting, r.record(partOf(5, 2, 3)).GetState())
	require.Empty(t, r.last.Messages)
}

func TestGather_beyondTheJournalStartsNoChild(t *testing.T) {
	r := newRig(t)
	_, err := r.tryRecord(partOf(api.MaxJournalEntries, 0, 1))
	require.ErrorContains(t, err, "it has 10000 children, but a task can have at most 10000")
	require.Empty(t, r.last.Messages)
	require.Equal(t, retrying, r.record(partOf(api.MaxJournalEntries-1, 0, 1)).GetState())
}
