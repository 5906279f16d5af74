//go:build linux

package packages

import (
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const systemPath = "/usr/sbin:/usr/bin:/sbin:/bin"

// box is a process with namespaces of its own, in which further commands can run. It has no network but its own,
// so commands can use the default ports. Everything in it ends with the test.
type box struct {
	t       *testing.T
	first   *exec.Cmd // PID 1
	log     buffer    // its output
	release io.Closer // lets it run
	ended   chan struct{}

	env  []string // of further commands
	user []string // nsenter's flags for them
}

// newBox creates the namespaces. The command waits for start.
func newBox(t *testing.T, attr syscall.SysProcAttr, command ...string) *box {
	b := &box{t: t, ended: make(chan struct{}), env: []string{"PATH=" + systemPath}}
	b.first = exec.Command("sh", append([]string{"-ec", `mount --make-rprivate /; ip link set lo up; echo created; cat; exec "$@"`, "sh"}, command...)...)
	attr.Cloneflags |= syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC
	attr.Pdeathsig, attr.Setsid = syscall.SIGKILL, true
	b.first.SysProcAttr, b.first.Env, b.first.Dir = &attr, b.env, t.TempDir()
	b.first.Stdout, b.first.Stderr = &b.log, &b.log
	var err error
	b.release, err = b.first.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, b.first.Start())
	go func() {
		defer close(b.ended)
		_ = b.first.Wait() // stop returns the exit code
	}()
	t.Cleanup(func() {
		b.stop(syscall.SIGKILL)
		if t.Failed() {
			t.Logf("output of %s:\n%s", command[0], strings.ReplaceAll(b.log.String(), "\x00", ""))
		}
	})
	b.log.await(t, "created")
	return b
}

// emptyBox has this machine's files, and finds programs in dir first.
func emptyBox(t *testing.T, dir string) *box {
	b := newBox(t, syscall.SysProcAttr{}, "sleep", "infinity")
	b.env = []string{"PATH=" + dir + ":" + systemPath}
	b.run("mount", "-t", "proc", "proc", "/proc")
	b.start()
	return b
}

func (b *box) start() { require.NoError(b.t, b.release.Close()) }

func (b *box) pid() string { return strconv.Itoa(b.first.Process.Pid) }

// stop signals PID 1 and returns its exit code.
func (b *box) stop(signal syscall.Signal) int {
	_ = b.first.Process.Signal(signal) // it may have ended
	await.True(b.t, "PID 1 has ended", func() bool {
		select {
		case <-b.ended:
			return true
		default:
			return false
		}
	})
	return b.first.ProcessState.ExitCode()
}

func (b *box) command(args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", slices.Concat([]string{"--target", b.pid(), "--all", "--root", "--wd"}, b.user, []string{"--"}, args)...)
	cmd.Env = b.env
	return cmd
}

func (b *box) run(args ...string) string {
	b.t.Helper()
	return must(b.t, b.command(args...))
}

func (b *box) shell(script string) string {
	b.t.Helper()
	return b.run("sh", "-ec", script)
}

// await repeats a command until it succeeds.
func (b *box) await(args ...string) {
	b.t.Helper()
	await.NoError(b.t, "the command succeeds", func() error {
		_, err := output(b.command(args...))
		return err
	})
}

// background starts a command that runs until the test ends, and returns its output.
func (b *box) background(args ...string) *buffer {
	cmd, out := b.command(args...), &buffer{}
	cmd.Stdout, cmd.Stderr = out, out
	require.NoError(b.t, cmd.Start())
	go cmd.Wait()
	return out
}
