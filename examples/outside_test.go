package examples_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The module consists of the example and the test in testdata/outside. It cannot import anything internal.
func TestBands_isLinearizableFromAnotherModuleUnderMovesAndKills(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	const module = "github.com/switchyard-dev/switchyard"
	dir := t.TempDir()
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(dir, os.DirFS("bands")))
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/outside")))
	// With the repository's versions of all dependencies, nothing has to be downloaded.
	for _, name := range []string{"go.mod", "go.sum"} {
		b, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		head := fmt.Sprintf("module example.com/agency\nrequire %s v0.0.0\nreplace %[1]s => %q", module, root)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.Replace(string(b), "module "+module, head, 1)), 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-v", "-vet=off", "-timeout=20m")
	if tier.Long() {
		cmd.Args = append(cmd.Args, "-members=3", "-rounds=18")
	}
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
	for _, line := range append(bandsOutput, "operations are linearizable") {
		require.Contains(t, string(out), line)
	}
}
