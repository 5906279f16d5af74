package subprocess

import (
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// sleeper starts a process in a group of its own. Its guard may know the group, or only that it is about to begin.
func sleeper(t *testing.T, g *Guard, known bool) (cmd *exec.Cmd, run uint64) {
	cmd = exec.Command("sleep", "1000")
	run = g.begin(cmd)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	if known {
		g.began(run, cmd.Process.Pid)
	}
	return cmd, run
}

// pid is the guard's process.
func (g *Guard) pid() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.process.Pid
}

func TestGuard_killsOnlyWhatStillRunsAndEnds(t *testing.T) {
	g, err := StartGuard(asGuard)
	require.NoError(t, err)
	left, _ := sleeper(t, g, true)
	done, run := sleeper(t, g, true)
	g.end(run)
	g.Close()
	require.True(t, ended(g.pid()), "the guard has outlived its worker")
	require.ErrorContains(t, left.Wait(), "killed")
	require.False(t, ended(done.Process.Pid))
}

// A busy machine may kill a worker that has started a command and could not say so.
func TestGuard_findsCommandsThatItWasNotToldTheGroupOf(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows the environment of processes")
	}
	g, err := StartGuard(asGuard)
	require.NoError(t, err)
	left, _ := sleeper(t, g, false)
	done, run := sleeper(t, g, false)
	g.end(run)
	g.Close()
	require.ErrorContains(t, left.Wait(), "killed")
	require.False(t, ended(done.Process.Pid))
}

func TestGuard_isReplacedWhenItIsKilled(t *testing.T) {
	g, err := StartGuard(asGuard)
	require.NoError(t, err)
	before, _ := sleeper(t, g, true)
	first := g.pid()
	require.NoError(t, syscall.Kill(first, syscall.SIGKILL))
	after, _ := sleeper(t, g, true) // with nobody to tell it to, perhaps
	await.True(t, "another guard runs", func() bool { return g.pid() != first })
	g.Close()
	require.ErrorContains(t, before.Wait(), "killed")
	require.ErrorContains(t, after.Wait(), "killed")
}

func TestGuard_doesNotHoldUpTheWorkerWhenItIsStopped(t *testing.T) {
	g, err := StartGuard(asGuard)
	require.NoError(t, err)
	first := g.pid()
	require.NoError(t, syscall.Kill(first, syscall.SIGSTOP))
	for g.pid() == first { // until its pipe is full
		g.end(g.begin(&exec.Cmd{}))
	}
	g.Close()
}

func TestLeftRuns_believesOnlyWholeLines(t *testing.T) {
	for text, want := range map[string]map[uint64]int{
		"": {}, "? 1 0\n": {1: 0}, "? 1 0\n+ 1 22\n": {1: 22}, "? 1 0\n+ 1 22": {1: 0}, "+ 1 22\n+ 2 33\n- 1 0\n": {2: 33}, "+ 1 22\n- 1 0": {1: 22},
	} {
		runs, err := leftRuns(strings.NewReader(text))
		require.NoError(t, err)
		require.Equal(t, want, runs, "%q", text)
	}
	for _, text := range []string{
		"\n", "+\n", "+ 1\n", "+ 1 1\n", "+ 1 0\n", "+ 1 -1\n", "+ 1 x\n", "+ 1 22 3\n", "+ 1 22\n* 1 22\n", "+ 1 " + strings.Repeat("1", 100) + "\n",
	} {
		runs, err := leftRuns(strings.NewReader(text))
		require.Error(t, err, "%q", text)
		require.Empty(t, runs, "%q", text)
	}
}
