package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// ErrEnded says that a process has ended while it was expected to do something.
var ErrEnded = errors.New("it has ended")

const (
	// probeInterval is short because some programs measure how long a start takes.
	probeInterval = 5 * time.Millisecond
	tailBytes     = 4 << 10
)

// A Process is one run of a program. It is safe for concurrent use. Running, Kill, Log and Tail take nil for a process
// that has not started.
type Process struct {
	cmd      *exec.Cmd
	log      string
	logStart int64
	done     chan struct{}
}

// Spawn starts a command. Output that goes nowhere else is appended to the file log. On Linux, the children that the
// process leaves in its group are killed when it has ended.
func Spawn(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	p := &Process{cmd: cmd, log: log, done: make(chan struct{})}
	if p.logStart, err = out.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = cmp.Or[io.Writer](cmd.Stdout, out), cmp.Or[io.Writer](cmd.Stderr, out)
	tie(cmd)
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Linux ends the process with the thread that started it.
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err != nil {
			return
		}
		_ = cmd.Wait() // State has the outcome.
		p.killGroup()
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting %s: %w", title(cmd), err)
	}
	return p, nil
}

// Pid returns the ID of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has started and not ended.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// State says how the process has ended. It is nil until then.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// Signal signals the process, but not its children.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Wait waits for the end of the process. The exit code is -1 if a signal has ended it.
func (p *Process) Wait(limit time.Duration) (code int, err error) {
	select {
	case <-p.done:
		return p.State().ExitCode(), nil
	case <-time.After(limit):
		return -1, fmt.Errorf("%s still runs after %v", title(p.cmd), limit)
	}
}

// Stop is Signal and Wait. A process that takes too long is killed, which is an error.
func (p *Process) Stop(s os.Signal, limit time.Duration) (code int, err error) {
	defer p.Kill()
	_ = p.Signal(s) // It may have ended.
	return p.Wait(limit)
}

// Kill ends the process without a warning, if it runs, and waits for its end.
func (p *Process) Kill() {
	if p.Running() {
		p.killGroup()
		_, _ = p.Wait(await.Limit) // Nothing more can be done about one that stays.
	}
}

// Await calls probe until it succeeds. It gives up with ErrEnded as soon as the process ends.
func (p *Process) Await(ctx context.Context, limit time.Duration, probe func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		err := probe(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-p.done:
			return fmt.Errorf("%s: %w (%v):\n%s", title(p.cmd), ErrEnded, p.State(), p.Tail())
		case <-ctx.Done():
			return fmt.Errorf("%s: waited up to %v: %w:\n%s", title(p.cmd), limit, err, p.Tail())
		}
	}
}

// Log returns what the log has gained since the process started.
func (p *Process) Log() string {
	if p == nil {
		return ""
	}
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(int(p.logStart), len(text)):])
}

// Tail returns the end of Log, for people.
func (p *Process) Tail() string {
	log := p.Log()
	return strings.TrimSpace(log[max(len(log)-tailBytes, 0):])
}
