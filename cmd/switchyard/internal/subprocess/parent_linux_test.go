package subprocess

import (
	"bufio"
	"context"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// pipeOf names the variable that makes TestRun_isTheParentOfACommand a process that runs a command. The others say
// which, and whether it has a guard.
const (
	asParent = "as-parent"
	pipeOf   = "TASKCMD_TEST_PIPE"
	scriptOf = "TASKCMD_TEST_SCRIPT"
	guarded  = "TASKCMD_TEST_GUARDED"
)

// endsWithItsParent starts the test binary as the parent of a command, and kills it.
func init() {
	if len(os.Args) < 2 || os.Args[1] != asParent {
		return
	}
	r := shell(os.Getenv(scriptOf))
	if os.Getenv(guarded) != "" {
		var err error
		if r.Guard, err = StartGuard(asGuard); err != nil {
			log.Fatal(err)
		}
	}
	log.Fatal("the command has ended: ", r.Run(context.Background(), Task{}, nil))
}

func TestRun_endsItsCommandWhenItIsKilled(t *testing.T) {
	endsWithItsParent(t, `exec 3>"$`+pipeOf+`"; echo started >&3; exec sleep 1000`)
}

func TestRun_endsAllThatItsCommandStartedWhenItIsKilled(t *testing.T) {
	endsWithItsParent(t, `exec 3>"$`+pipeOf+`"; echo started >&3; sleep 1000; echo "the next step"`, guarded+"=yes")
}

func TestRun_endsWhatLeftItsCommandsGroupWhenItIsKilled(t *testing.T) {
	endsWithItsParent(t, `exec 3>"$`+pipeOf+`"; setsid sh -c 'sleep 1000 & echo started >&3; wait' & wait`, guarded+"=yes")
}

// endsWithItsParent kills the parent of a command that has opened the pipe, and waits until nobody has it open.
func endsWithItsParent(t *testing.T, script string, env ...string) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	// Without blocking, the pipe can be opened before the command has its other end.
	end, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	require.NoError(t, err)
	defer end.Close()

	parent := exec.Command(os.Args[0], asParent)
	parent.Env = append(append(os.Environ(), pipeOf+"="+pipe, scriptOf+"="+script), env...)
	require.NoError(t, parent.Start())
	defer func() {
		_ = parent.Process.Kill()
		_ = parent.Wait()
	}()
	read := bufio.NewReader(end)
	await.True(t, "the command has started", func() bool {
		line, _ := read.ReadString('\n')
		return line == "started\n"
	})
	require.NoError(t, parent.Process.Kill())
	require.NoError(t, end.SetReadDeadline(time.Now().Add(await.Limit)))
	// The command and its children hold the other end of the pipe until they end.
	_, err = read.ReadByte()
	require.ErrorIs(t, err, io.EOF)
}
