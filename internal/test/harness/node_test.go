package harness

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestNode_saysWhyItDoesNotStartAndKeepsItsDataWhenItDoes(t *testing.T) {
	t.Parallel()
	n := Prepare(t, Program(t), "dev", "--nonsense")
	require.ErrorIs(t, n.Start(t.Context()), ErrEnded)
	require.ErrorContains(t, n.AwaitReady(t.Context()), "unknown flag")

	n.Args = []string{"dev"}
	require.NoError(t, n.RequireKey(t.Context()))
	require.NoError(t, n.Start(t.Context()))
	require.NotContains(t, n.Log(), "unknown flag")
	require.Error(t, n.Launch(), "it runs already")
	_, err := n.Run(t.Context(), "queue", "create", "kept")
	require.NoError(t, err)

	n.Kill()
	require.Error(t, Listening(n.Addr)(t.Context()))
	require.NoError(t, n.Start(t.Context()))
	require.NoError(t, Listening(n.Addr)(t.Context()))
	out, err := n.Run(t.Context(), "queue", "list")
	require.NoError(t, err)
	require.Contains(t, out, "kept")
	code, err := n.Stop(os.Interrupt, await.Limit)
	require.NoError(t, err)
	require.Zero(t, code)
}

func TestNode_seesNoVariableOrProfileOfTheUser(t *testing.T) {
	Program(t) // The build needs the real home directory.
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	t.Setenv("SWITCHYARD_DURABILITY", "nonsense")
	config, err := os.UserConfigDir()
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(config, "switchyard"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(config, "switchyard", "profiles.yaml"), []byte("{broken"), 0o600))

	n := StartDev(t, "--memory")
	_, err = n.Run(t.Context(), "profile", "list")
	require.NoError(t, err)

	exposed := n.Command(t.Context(), "profile", "list")
	exposed.Env = slices.Concat(exposed.Env, []string{"SWITCHYARD_PROFILES_FILE="})
	_, err = Output(exposed)
	require.ErrorContains(t, err, "profiles.yaml", "the test has put the file where nobody looks")
}
