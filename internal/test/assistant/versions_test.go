package assistant

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersion_fitsTheExample(t *testing.T) {
	code, err := os.ReadFile("../../../examples/assistant/tasks.py")
	require.NoError(t, err)
	v := Version{RenamedSteps: true, RenamedField: true, ReadsOldField: true}
	edited, err := v.apply(string(code))
	require.NoError(t, err)
	require.Contains(t, edited, `steps.renamed(approval, was=f"approve-{turn}")`)

	v.OldRecipes = true
	edited, err = v.apply(string(code))
	require.NoError(t, err)
	require.NotRegexp(t, `steps\.renamed|steps\.address|answer_async|try_finish|dropped_fields`, edited)
}
