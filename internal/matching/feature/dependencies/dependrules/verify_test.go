package dependrules_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestInquiry_changesNothingEvenIfItOvertakesARedirect(t *testing.T) {
	const token = 5
	site := siteWith(t, &rows.Wait{Seq: seq, Token: token, Open: 1}, &rows.Edge{Seq: seq, Token: token, Parent: parent})
	heir := member
	for _, asker := range []rows.Address{parent, heir} {
		plan, answers, err := dependrules.Receive(site, []dependrules.Note{dependrules.Inquiry(&rows.Watch{ID: asker.ID, Token: token, Dependent: self})})
		require.NoError(t, err)
		require.Equal(t, dependrules.Accepted, answers[0].Verdict)
		require.EqualValues(t, token, answers[0].Token)
		require.Equal(t, dependrules.Plan{{Task: plan[0].Task}}, plan)
	}
}
