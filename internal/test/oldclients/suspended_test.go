package oldclients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

func TestRuns_thatAReleaseHasSuspendedFinishWithOldAndNewWorkers(t *testing.T) {
	const firstWithSteps, effectsOfAnOrder = "229672a9", 8
	skipUnlessEnabled(t)
	program, err := releases.Program(t.Context(), firstWithSteps)
	require.NoError(t, err)
	source, err := releases.Source(t.Context(), firstWithSteps)
	require.NoError(t, err)
	node := harness.Prepare(t, program, "dev")
	require.NoError(t, node.Start(t.Context()))
	copyFile(t, filepath.Join("testdata", "suspended.py"), filepath.Join(node.Dir, "suspended.py"))
	python := func(version string, args ...string) *exec.Cmd {
		sdk := filepath.Join(map[string]string{"old": source, "new": root}[version], "sdk", "python", "src")
		cmd := harness.Command(t.Context(), filepath.Join(venv(), "python"), args...)
		cmd.Dir = node.Dir
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+sdk, "WORKER="+version, "SWITCHYARD_ADDRESS="+node.Addr)
		return cmd
	}
	work := func(version string, args ...string) {
		start := []string{"-m", "switchyard_sdk", "work", "suspended:app", "--processes", "1"}
		harness.StartProcess(t, python(version, append(start, args...)...))
	}
	work("old", "-Q", "default")
	ids, err := harness.Output(python("old", "suspended.py", "suspend"))
	require.NoError(t, err)

	node.Kill()
	node.Program = harness.Program(t)
	require.NoError(t, node.Start(t.Context()))
	_, err = node.Run(t.Context(), "cluster", "upgrade", "finish")
	require.NoError(t, err)
	work("new")
	_, err = harness.Output(python("new", append([]string{"suspended.py", "finish"}, strings.Fields(ids)...)...))
	require.NoError(t, err)

	effects, err := os.ReadFile(filepath.Join(node.Dir, "effects"))
	require.NoError(t, err)
	require.Equal(t, effectsOfAnOrder*len(strings.Fields(ids)), strings.Count(string(effects), "\n"), "a step has run twice")
	require.Regexp(t, `mail \d old`, string(effects))
	require.Regexp(t, `mail \d new`, string(effects))
}
