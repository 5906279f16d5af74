package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestForWorker_pagesThroughStepsAndLeavesOutSignals(t *testing.T) {
	r := newRig(t)
	r.record(success("charge", ""))
	r.signal("approve", "1")
	r.record(success("ship", ""))
	token := ""
	for _, want := range []string{"charge", "ship"} {
		from, err := journal.ParseToken(token)
		require.NoError(t, err)
		page, err := journal.ForWorker(r.site, seq, from, new(int64(1)))
		require.NoError(t, err)
		require.Len(t, page.GetSteps(), 1)
		require.Equal(t, want, page.GetSteps()[0].GetName())
		token = page.GetNextPageToken()
	}
	require.Empty(t, token)
}

func TestList_givesOnlyTheSizeOfALargeValue(t *testing.T) {
	r := newRig(t)
	r.record(success("charge", "receipt"))
	list, err := journal.List(r.site, &r.task, 1, 3)
	require.NoError(t, err)
	require.Nil(t, list.GetSteps()[0].GetValue())
	require.EqualValues(t, len("receipt"), list.GetSteps()[0].GetDetails().GetValueBytes())
}

func TestDescribe_showsHowManyChildrenHaveEnded(t *testing.T) {
	r := newRig(t)
	r.record(gather(4))
	r.suspend()
	r.report(r.last.Messages[0], rows.OutcomeCompleted)
	run, progress, err := journal.Describe(r.site, &r.task)
	require.NoError(t, err)
	require.Equal(t, "parts", run.GetWaiting().GetName())
	require.Equal(t, 0.25, progress.GetFraction())
}
