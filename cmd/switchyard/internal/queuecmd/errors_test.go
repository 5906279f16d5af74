package queuecmd

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func TestHintRunNow_namesAGroupThatWaitsAndHasStoppedFailing(t *testing.T) {
	a, now := &cli.App{Getenv: func(string) string { return "" }}, time.Now()
	a.Bind(&cobra.Command{})
	var out strings.Builder
	a.Stderr = &out
	old := now.Add(-time.Minute)
	groups := []errorGroupView{{ID: "a", Retrying: 1, NewestAt: &now}, {ID: "b", Dead: 1, NewestAt: &old}, {ID: "c", Retrying: 1, NewestAt: &old}}
	hintRunNow(a, "q", groups[:2], nil, now)
	require.Empty(t, out.String())
	hintRunNow(a, "q", groups, []string{"--kind", "k"}, now)
	require.Contains(t, out.String(), "switchyard task update q --kind k --error-group c --run-now\n")
}
