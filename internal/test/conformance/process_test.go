package conformance

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

type process struct {
	cmd *exec.Cmd
	// gone is closed when the process has ended, and so have all that inherited its standard error.
	gone chan struct{}

	mu     sync.Mutex
	stderr strings.Builder
}

// newProcess prepares a command that sees none of the caller's Switchyard settings, and has dir as its home.
func newProcess(dir string, command []string, env ...string) *process {
	p := &process{cmd: exec.Command(command[0], command[1:]...), gone: make(chan struct{})}
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SWITCHYARD_") })
	p.cmd.Env = slices.Concat(inherited, env, []string{"HOME=" + dir, "XDG_RUNTIME_DIR=" + dir})
	p.cmd.Stderr = p
	return p
}

func (p *process) start() error {
	if err := p.cmd.Start(); err != nil {
		return err
	}
	go func() {
		_ = p.cmd.Wait() // ProcessState has the outcome.
		close(p.gone)
	}()
	return nil
}

func (p *process) ended() bool {
	select {
	case <-p.gone:
		return true
	default:
		return false
	}
}

// end sends a signal to the process alone, and reports whether it is gone in time.
func (p *process) end(signal os.Signal) bool {
	_ = p.cmd.Process.Signal(signal) // It may have ended already.
	select {
	case <-p.gone:
		return true
	case <-time.After(await.Limit):
		return false
	}
}

func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.Write(b)
}

func (p *process) said() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

func exists(pid string) bool {
	n, _ := strconv.Atoi(pid)
	p, err := os.FindProcess(n)
	if err != nil {
		return false
	}
	defer p.Release()
	return p.Signal(syscall.Signal(0)) == nil
}
