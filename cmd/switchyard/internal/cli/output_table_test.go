package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTable_laterPagesLineUpWithTheHead(t *testing.T) {
	var out strings.Builder
	table := (&App{Stdout: &out}).NewTable("NAME", "READY", "STATE")
	table.Row("naïveté", "1", "running")
	require.NoError(t, table.EndPage())
	table.Row("b", "2", "paused")
	require.NoError(t, table.Flush())
	require.Equal(t, "NAME     READY  STATE\nnaïveté  1      running\nb        2      paused\n", out.String())
}
