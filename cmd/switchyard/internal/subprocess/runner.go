package subprocess

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// Defaults and limits.
const (
	// DefaultDeadExitCode is EX_DATAERR of sysexits.h: the input is wrong, so
	// the task must not be retried.
	DefaultDeadExitCode = 65
	// TempFailExitCode is EX_TEMPFAIL: the command asks to be run again later.
	TempFailExitCode = 75
	// DefaultKillDelay is the time between the request to end and the kill.
	DefaultKillDelay = 5 * time.Second
	// deadlineKillDelay replaces it after the deadline of a task. A second later, the server may start the next attempt.
	deadlineKillDelay = 500 * time.Millisecond
	// MaxErrorText is how much of a command's standard error is kept, in bytes. With the exit status, it fits in
	// the 4 KiB that the server keeps.
	MaxErrorText = 4000
)

// Runner runs one command line for every task. Its fields are set before the
// first Run; Run may be called by many goroutines.
type Runner struct {
	// Args is the program and its arguments.
	Args []string
	// Env is the environment that the task's variables are added to.
	Env []string
	// Stderr gets whole lines while commands run. Nil drops them.
	Stderr io.Writer
	// Timeout ends a command that runs longer; 0 means never.
	Timeout time.Duration
	// DeadExitCode marks a task as not retryable; negative for none.
	DeadExitCode int
	// KillDelay is the time between SIGTERM and SIGKILL; 0 means DefaultKillDelay.
	KillDelay time.Duration
	// TempDir holds outputs too large for memory; empty means the system's.
	TempDir string
	// OnNoTempFile, if set, is called the first time that TempDir cannot hold an output.
	// Such an output is written in parts while its command runs.
	OnNoTempFile func(error)
	// Guard kills the commands when this process is killed. Nil: on Linux the
	// kernel kills the programs themselves, but not what they have started.
	Guard *Guard

	outMu, errMu sync.Mutex
	noTempFile   sync.Once
	killOnce     sync.Once
	killInit     sync.Once
	killed       chan struct{}
}

// Failure is a command that did not end with exit code 0.
type Failure struct {
	// Text says how it ended, followed by the last lines of its standard error.
	Text string
	// Status is the first part of Text, such as "exit status 3". It is empty if the command could not be run.
	Status string
	// Permanent is set if it exited with DeadExitCode.
	Permanent bool
	// Temporary is set if it exited with TempFailExitCode.
	Temporary bool
	// TimedOut is set if it was stopped by Timeout or by the deadline of the context.
	TimedOut bool
}

func (f *Failure) Error() string { return f.Text }

// Run runs the command for t, then writes its standard output to stdout in one piece, unless stdout is nil. It returns
// a *Failure if the exit code is not 0, and the context's error if ctx is cancelled first. In that case, and after a
// timeout or the deadline of ctx, it stops the command's whole process group.
func (r *Runner) Run(ctx context.Context, t Task, stdout io.Writer) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	limited := ctx
	if r.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeoutCause(ctx, r.Timeout, errTimeout)
		defer cancel()
	}
	delay := r.KillDelay
	if delay <= 0 {
		delay = DefaultKillDelay
	}

	out := &spill{dir: r.TempDir, to: stdout, mu: &r.outMu, noFile: r.reportNoTempFile}
	defer out.close()
	tail := &tailWriter{lines: r.Stderr, mu: &r.errMu, onLine: t.OnLine}

	cmd := exec.CommandContext(limited, r.Args[0], r.Args[1:]...)
	// If this worker is itself the command of a task, that one's headers must not show as this one's. Nor does a task
	// belong to the trace in which the worker was started.
	outer := func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return strings.HasPrefix(name, "SWITCHYARD_HEADER_") || name == "TRACEPARENT" || name == "TRACESTATE" ||
			name == "SWITCHYARD_TASK_CHECKPOINT" || name == "SWITCHYARD_TASK_AFTER"
	}
	cmd.Env = append(slices.DeleteFunc(slices.Clone(r.Env), outer), t.environment()...)
	cmd.Stdin = bytes.NewReader(t.Payload)
	cmd.Stdout, cmd.Stderr = out, tail
	reports := &reportWriter{report: t.OnReport, rest: tail}
	if t.OnReport != nil {
		// Nobody can guess the mark, so a payload that the command echoes is never taken for a report.
		mark := "switchyard-" + rand.Text()
		reports.mark, cmd.Stderr, cmd.Env = []byte(mark+" "), reports, append(cmd.Env, "SWITCHYARD_REPORT="+mark)
	}
	newGroup(cmd)
	run := r.Guard.begin(cmd)
	ended := make(chan struct{})
	var killer sync.WaitGroup
	cmd.Cancel = func() error {
		endGroup(cmd.Process)
		killer.Go(func() {
			timer := time.NewTimer(delay)
			defer timer.Stop()
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				timer.Reset(min(delay, deadlineKillDelay))
			}
			select {
			case <-timer.C:
			case <-r.killChan():
			case <-ended:
			}
			// The program may be gone and have left children behind.
			killGroup(cmd.Process)
			r.Guard.killStrays(run)
		})
		return nil
	}
	// Children that outlive the program may hold its outputs open; they are not
	// waited for longer than this.
	cmd.WaitDelay = delay + time.Second

	release := holdThread()
	err := startChild(cmd)
	if err == nil {
		r.Guard.began(run, cmd.Process.Pid)
		err = waitChild(cmd)
	}
	release()
	close(ended)
	killer.Wait()
	r.Guard.end(run)
	if t.OnReport != nil {
		reports.endLine()
	}
	tail.flush()
	if copyErr := out.finish(); copyErr != nil && err == nil {
		return &Failure{Text: fmt.Sprintf("write the command's output: %v", copyErr)}
	}
	switch {
	case errors.Is(context.Cause(limited), errTimeout):
		status := fmt.Sprintf("timed out after %v", r.Timeout)
		return &Failure{Text: withTail(status, tail), Status: status, TimedOut: true}
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &Failure{Text: withTail("the command was stopped", tail), Status: "timed out", TimedOut: true}
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		return nil
	}
	// With an output in parts, the delay may instead have run out on a slow reader, and the end of the output be lost.
	if errors.Is(err, exec.ErrWaitDelay) && cmd.ProcessState != nil && cmd.ProcessState.Success() && !out.inParts {
		return nil // a child that it left behind held the output open
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		text := exit.ProcessState.String() // "exit status 3", "signal: killed"
		return &Failure{Text: withTail(text, tail), Status: text, Permanent: r.DeadExitCode >= 0 && exit.ExitCode() == r.DeadExitCode,
			Temporary: exit.ExitCode() == TempFailExitCode}
	}
	if cmd.ProcessState != nil { // it ran
		return &Failure{Text: withTail(fmt.Sprintf("copy the input or output of %s: %v", r.Args[0], err), tail)}
	}
	return &Failure{Text: withTail(fmt.Sprintf("cannot run %s: %v", r.Args[0], err), tail)}
}

var errTimeout = errors.New("timed out")

// KillNow skips the delay before SIGKILL, for current and future stops.
func (r *Runner) KillNow() {
	ch := r.killChan()
	r.killOnce.Do(func() { close(ch) })
}

func (r *Runner) killChan() chan struct{} {
	r.killInit.Do(func() { r.killed = make(chan struct{}) })
	return r.killed
}

func (r *Runner) reportNoTempFile(err error) {
	if r.OnNoTempFile != nil {
		r.noTempFile.Do(func() { r.OnNoTempFile(err) })
	}
}

// withTail appends the end of the command's standard error.
func withTail(text string, tail *tailWriter) string {
	if last := tail.text(); last != "" {
		return text + ": " + last
	}
	return text
}

// Task holds the details that a command receives.
type Task struct {
	ID, Kind, Queue, Namespace string
	Key                        string
	Attempt, MaxAttempts       int
	Headers                    map[string]string
	Payload                    []byte
	// Env has further variables, as NAME=VALUE. They override the runner's.
	Env []string
	// OnReport, if set, gets the lines of standard error that begin with the value of SWITCHYARD_REPORT and a space,
	// without that. cut says that the line was longer than MaxVariable.
	OnReport func(line string, cut bool)
	// OnLine, if set, gets the other lines of standard error, without their line breaks. A very long one comes in parts.
	OnLine func(line string)
}

// environment returns the variables of a task. Characters that a variable
// cannot hold are dropped; of headers whose names become equal the last in
// alphabetical order wins.
func (t Task) environment() []string {
	env := []string{
		"SWITCHYARD_TASK_ID=" + clean(t.ID),
		"SWITCHYARD_TASK_KIND=" + clean(t.Kind),
		"SWITCHYARD_TASK_KEY=" + clean(t.Key),
		fmt.Sprintf("SWITCHYARD_TASK_ATTEMPT=%d", t.Attempt),
		fmt.Sprintf("SWITCHYARD_TASK_MAX_ATTEMPTS=%d", t.MaxAttempts),
		"SWITCHYARD_QUEUE=" + clean(t.Queue),
		"SWITCHYARD_NAMESPACE=" + clean(t.Namespace),
	}
	env = append(env, t.Env...)
	all, err := json.Marshal(t.Headers)
	if err != nil || len(t.Headers) == 0 {
		all = []byte("{}") // a map of texts has no error
	}
	env = append(env, "SWITCHYARD_HEADERS="+string(all))
	names := map[string]int{}
	for name := range t.Headers {
		names[variable(name)]++
	}
	for _, name := range slices.Sorted(maps.Keys(t.Headers)) {
		// A variable that could be either of two headers would be wrong for one of them.
		if v := variable(name); names[v] == 1 {
			env = append(env, "SWITCHYARD_HEADER_"+v+"="+clean(t.Headers[name]))
		}
	}
	return env
}

func clean(s string) string { return strings.ReplaceAll(s, "\x00", "") }

// variable turns a header's name into a part of a variable's name.
func variable(name string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z':
			return c - 'a' + 'A'
		case c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
			return c
		}
		return '_'
	}, name)
}
