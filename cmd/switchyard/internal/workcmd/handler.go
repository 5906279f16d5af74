package workcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/subprocess"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// maxOutputJSON is how much of a command's output goes into its JSON line.
const maxOutputJSON = 1 << 20

// Outcomes of a command.
const (
	outcomeCompleted = "completed"
	outcomeFailed    = "failed"
	outcomeDead      = "dead"
	outcomeStopped   = "stopped"
	outcomeSnoozed   = "snoozed"
)

// commandHandler runs the command for each task and counts the outcomes.
type commandHandler struct {
	runner    *subprocess.Runner
	namespace string
	start     time.Time
	json      bool
	snooze    time.Duration // 0 if commands cannot snooze
	stdout    io.Writer
	lineMu    sync.Mutex
	// stats are the worker's: what the server has acknowledged.
	stats func() switchyard.WorkerStats

	running, failed, dead, stopped, left atomic.Int64

	mu sync.Mutex
	// began and ended are the first command's start and the last one's end.
	began, ended time.Time
	// waiting has the tasks whose last attempt here has failed, up to maxWaiting.
	waiting map[string]struct{}
}

// maxWaiting limits the failed task IDs that are tracked.
const maxWaiting = 100_000

// note records the outcome of a command.
func (h *commandHandler) note(job *switchyard.Job, outcome string, start time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began.IsZero() || start.Before(h.began) {
		h.began = start
	}
	h.ended = time.Now()
	if outcome != outcomeFailed {
		delete(h.waiting, job.ID)
		return
	}
	if h.waiting == nil {
		h.waiting = map[string]struct{}{}
	}
	if len(h.waiting) < maxWaiting {
		h.waiting[job.ID] = struct{}{}
	}
}

// retrying returns how many tasks have failed here and were not completed since.
func (h *commandHandler) retrying() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiting)
}

// busyTime is the time from the first command's start to the last one's end. It excludes idle time at either end,
// which would distort the rate.
func (h *commandHandler) busyTime() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended.Sub(h.began)
}

// onError reports results that the server rejected.
func (h *commandHandler) onError(w io.Writer) func(switchyard.TaskError) {
	return func(e switchyard.TaskError) {
		fmt.Fprintf(w, "switchyard: %s\n", cli.Printable(fmt.Sprint(e), cli.Unlimited))
	}
}

func (h *commandHandler) HandleTask(ctx context.Context, job *switchyard.Job) error {
	h.running.Add(1)
	defer h.running.Add(-1)
	stdout := h.stdout
	var output cappedBuffer
	if h.json {
		stdout = &output
	}
	start := time.Now()
	err := h.runner.Run(ctx, subprocess.Task{
		ID: job.ID, Kind: job.Kind, Queue: job.Queue, Namespace: h.namespace, Key: job.Key,
		Attempt: job.Attempt, MaxAttempts: job.MaxAttempts, Headers: job.Headers, Payload: job.Payload,
		Env: cli.TraceEnvironment(ctx),
	}, stdout)

	var failure *subprocess.Failure
	outcome := outcomeCompleted
	switch {
	case err == nil:
	case !errors.As(err, &failure): // it was ended
		outcome = outcomeStopped
		h.stopped.Add(1)
		err = switchyard.ErrRelease
	case failure.Permanent:
		outcome = outcomeDead
		h.failed.Add(1)
		h.dead.Add(1)
		err = switchyard.NotRetryable(err)
	case failure.Temporary && h.snooze > 0:
		outcome, err = outcomeSnoozed, switchyard.Snooze(h.snooze)
	case job.LastAttempt():
		outcome = outcomeDead
		h.failed.Add(1)
		h.dead.Add(1)
	default:
		outcome = outcomeFailed
		h.failed.Add(1)
	}
	h.note(job, outcome, start)
	if h.json {
		h.writeLine(job, outcome, time.Since(start), failure, &output)
	}
	return err
}

type workedView struct {
	ID              string  `json:"id"`
	Kind            string  `json:"kind"`
	Key             string  `json:"key,omitempty"`
	Attempt         int     `json:"attempt"`
	Outcome         string  `json:"outcome"`
	Seconds         float64 `json:"seconds"`
	Output          *string `json:"output,omitempty"`
	OutputBase64    []byte  `json:"output_base64,omitempty"`
	OutputTruncated bool    `json:"output_truncated,omitempty"`
	Error           string  `json:"error,omitempty"`
}

func (h *commandHandler) writeLine(job *switchyard.Job, outcome string, took time.Duration, failure *subprocess.Failure, output *cappedBuffer) {
	v := workedView{ID: job.ID, Kind: job.Kind, Key: job.Key, Attempt: job.Attempt, Outcome: outcome, Seconds: took.Seconds(), OutputTruncated: output.cut}
	if failure != nil {
		v.Error = failure.Text
	}
	if text := output.Bytes(); utf8.Valid(text) {
		v.Output = new(string(text))
	} else {
		v.OutputBase64 = text
	}
	h.lineMu.Lock()
	defer h.lineMu.Unlock()
	cli.WriteJSONLine(h.stdout, v)
}

// cappedBuffer keeps the beginning of what is written to it.
type cappedBuffer struct {
	bytes.Buffer
	cut bool
}

func (b *cappedBuffer) Write(p []byte) (int, error) {
	keep := p
	if room := maxOutputJSON - b.Len(); len(keep) > room {
		keep, b.cut = keep[:room], true
	}
	b.Buffer.Write(keep)
	return len(p), nil
}

// ReadFrom hides Buffer's, which knows no limit.
func (b *cappedBuffer) ReadFrom(r io.Reader) (int64, error) {
	return io.Copy(struct{ io.Writer }{b}, r)
}

func (h *commandHandler) line(queue string) string {
	done := h.stats().Completed
	msg := fmt.Sprintf("%s: completed %s, failed %s, running %s, %s", queue, text.Count(done), text.Count(h.failed.Load()), text.Count(h.running.Load()),
		text.PerSecond(float64(done)/time.Since(h.start).Seconds()))
	if left := h.left.Load(); left > 0 {
		msg += fmt.Sprintf(", %s ready", text.Count(left))
	}
	return msg
}

type workSummaryView struct {
	Queue     string  `json:"queue"`
	Completed int64   `json:"completed"`
	Failed    int64   `json:"failed"`
	Dead      int64   `json:"dead"`
	Stopped   int64   `json:"stopped"`
	Delayed   int64   `json:"delayed,omitempty"`
	Retrying  int64   `json:"retrying,omitempty"`
	Held      int64   `json:"held,omitempty"`
	Seconds   float64 `json:"seconds"`
	Rate      float64 `json:"rate"`
}

// summary prints what was done. left has the queue's counts at the end, if the
// worker ended because it was empty.
func (h *commandHandler) summary(a *cli.App, queue string, left *v1.QueueCounts) error {
	took, done := h.busyTime(), h.stats().Completed
	rate := 0.0
	if took > 0 {
		rate = float64(done) / took.Seconds()
	}
	v := workSummaryView{
		Queue: queue, Completed: done, Failed: h.failed.Load(), Dead: h.dead.Load(), Stopped: h.stopped.Load(),
		Delayed: left.GetDelayed(), Retrying: left.GetRetrying(), Held: left.GetHeld(), Seconds: took.Seconds(), Rate: rate,
	}
	if h.json {
		return cli.WriteJSONLine(a.Stdout, map[string]workSummaryView{"summary": v})
	}
	msg := fmt.Sprintf("completed %s from %s in %s (%s)", text.Plural(v.Completed, "task"), queue, text.Duration(took), text.PerSecond(v.Rate))
	if v.Failed > 0 {
		msg += fmt.Sprintf("; %s failed", text.Plural(v.Failed, "attempt"))
	}
	if v.Dead > 0 {
		msg += fmt.Sprintf("; %s died", text.Plural(v.Dead, "task"))
	}
	if v.Stopped > 0 {
		msg += fmt.Sprintf("; %s released", text.Plural(v.Stopped, "task"))
	}
	if v.Delayed > 0 {
		msg += fmt.Sprintf("; %s delayed", text.Plural(v.Delayed, "task"))
	}
	if v.Retrying > 0 {
		msg += fmt.Sprintf("; %s waiting for a retry", text.Plural(v.Retrying, "task"))
	}
	if v.Held > 0 {
		msg += fmt.Sprintf("; %s waiting for a key or for other tasks", text.Plural(v.Held, "task"))
	}
	// Standard output belongs to the commands.
	_, err := fmt.Fprintln(a.Stderr, msg)
	return err
}
