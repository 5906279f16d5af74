package journal_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestRecord_keepsTheFirstResultOfAStep(t *testing.T) {
	r := newRig(t)
	require.Nil(t, r.record(success("charge", "first")))
	require.Equal(t, rows.FlagSteps, r.last.Flags)
	r.attempt(2)
	require.Equal(t, "first", string(r.record(success("charge", "second")).GetValue().GetPayload()))
	require.Empty(t, r.last.Changes)
	require.False(t, r.last.FirstAttempt)
}

func TestRecord_refusesANameThatHasAnotherType(t *testing.T) {
	r := newRig(t)
	r.record(success("charge", ""))
	_, err := r.tryRecord(receive("charge"))
	require.Equal(t, reason.InvalidStep, reason.Of(err))
	require.Empty(t, r.last.Changes)
}

func TestRecord_failsAStepForGoodInItsLastAttempt(t *testing.T) {
	r := newRig(t)
	for i, want := range []v1.StepState{retrying, retrying, failed} {
		r.attempt(int32(i + 1))
		require.Equal(t, want, r.record(failure("charge", false)).GetState())
	}
	require.Equal(t, failed, r.record(success("charge", "")).GetState())
}

func TestRecord_givesAllAttemptsToTheStepAfterASuccess(t *testing.T) {
	r := newRig(t)
	r.attempt(3)
	r.record(success("charge", ""))
	require.True(t, r.last.FirstAttempt)
	require.Equal(t, retrying, r.record(failure("ship", false)).GetState())
}

func TestRecord_givesAllAttemptsToAStepThatDealsWithAFailure(t *testing.T) {
	r := newRig(t)
	r.attempt(3)
	r.record(failure("ship", false))
	refund := failure("refund", false)
	refund.AfterFailure = true
	require.Equal(t, retrying, r.record(refund).GetState())
}

func TestRecord_refusesWhatExceedsTheLimitsOfAJournal(t *testing.T) {
	r := newRig(t)
	for _, record := range []*journal.Record{success("large", strings.Repeat("x", api.MaxJournalBytes+1)), gather(api.MaxJournalEntries)} {
		_, err := r.tryRecord(record)
		require.Equal(t, reason.InvalidStep, reason.Of(err))
		require.Empty(t, r.last.Changes)
		require.Empty(t, r.last.Messages)
	}
}
