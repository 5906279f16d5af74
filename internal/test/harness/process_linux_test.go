package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// printedPid waits for a process to print an ID.
func printedPid(t *testing.T, p *Process) (pid int) {
	await.NoError(t, "an ID is printed", func() error { _, err := fmt.Sscan(p.Log(), &pid); return err })
	return pid
}

func awaitGone(t *testing.T, pid int) {
	await.True(t, "the process is gone", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z ") // Nobody may reap orphans in a container.
	})
}

func TestProcess_leavesNoChildBehind(t *testing.T) {
	p := StartProcess(t, Command(t.Context(), "sh", "-c", "sleep 1000 & echo $!; exit 7"))
	code, err := p.Wait(await.Limit)
	require.NoError(t, err)
	require.Equal(t, 7, code)
	awaitGone(t, printedPid(t, p))
}

func TestProcess_isKilledIfItDoesNotStop(t *testing.T) {
	p := StartProcess(t, Command(t.Context(), "sh", "-c", "trap '' TERM; sleep 1000 & echo $!; wait"))
	child := printedPid(t, p)
	_, err := p.Stop(syscall.SIGTERM, time.Millisecond)
	require.Error(t, err)
	require.False(t, p.Running())
	awaitGone(t, child)
}

func TestProcess_endsWithAKilledParent(t *testing.T) {
	const logVariable = "HARNESS_CHILD_LOG"
	if log := os.Getenv(logVariable); log != "" {
		p, err := Spawn(Command(context.Background(), "sleep", "1000"), log)
		require.NoError(t, err)
		fmt.Println(p.Pid())
		<-p.Done()
		return
	}
	cmd := Command(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(cmd.Env, logVariable+"="+filepath.Join(t.TempDir(), "log"))
	parent := StartProcess(t, cmd)
	child := printedPid(t, parent)
	require.NoError(t, parent.Signal(os.Kill))
	awaitGone(t, child)
}
