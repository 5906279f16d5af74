package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The demo must work whatever the user has set, fit on one screen, and leave nothing behind.
func TestDemo_worksAndCleansUp(t *testing.T) {
	program, err := exec.LookPath("switchyard") // TestMain has put this binary first on the path.
	require.NoError(t, err)
	temp := t.TempDir()
	cmd := exec.Command(filepath.Join("..", "..", "scripts", "demo.sh"), program)
	cmd.Env = append(os.Environ(), "TMPDIR="+temp, "SWITCHYARD_PROFILE=missing", "SWITCHYARD_MEMORY=true")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `(?s)switchyard add .*kill -9 .*12 squared is 144 \(attempt 2\)`, string(out))
	require.LessOrEqual(t, strings.Count(string(out), "\n"), 24, "%s", out)
	require.NotRegexp(t, `.{81}`, string(out))
	left, err := os.ReadDir(temp)
	require.NoError(t, err)
	require.Empty(t, left, "the demo left files behind")
}
