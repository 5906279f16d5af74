package workcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// maxOutputJSON is how much of a command's output goes into its JSON line.
const maxOutputJSON = 1 << 20

// Outcomes of a command.
const (
	outcomeCompleted = "completed"
	outcomeFailed    = "failed"
	outcomeDead      = "dead"
	outcomeStopped   = "stopped"
	outcomeCancelled = "cancelled"
	outcomeSnoozed   = "snoozed"
)

// taskHandler makes an attempt for each task and counts the outcomes.
type taskHandler struct {
	attempt        func(ctx context.Context, job *switchyard.Job, stdout io.Writer) error
	start          time.Time
	json           bool
	snooze         time.Duration // 0 if commands cannot snooze
	onlyKinds      []string
	manyQueues     bool
	stdout, stderr io.Writer
	lineMu         sync.Mutex
	// stats are the worker's: what the server has acknowledged.
	stats func() switchyard.WorkerStats

	started, running, failed, dead, stopped, left atomic.Int64
	// leftLeased counts the stopped tasks that were not released.
	leftLeased atomic.Int64

	mu sync.Mutex
	// began and ended are the first command's start and the last one's end.
	began, ended time.Time
	// waiting has the tasks whose last attempt here has failed, up to maxWaiting.
	waiting map[string]struct{}
	// deadIn is the queue of the last task that died.
	deadIn string
}

// maxWaiting limits the failed task IDs that are tracked.
const maxWaiting = 100_000

// note records the outcome of a command.
func (h *taskHandler) note(job *switchyard.Job, outcome string, start time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began.IsZero() || start.Before(h.began) {
		h.began = start
	}
	h.ended = time.Now()
	if outcome == outcomeDead {
		h.deadIn = job.Queue
	}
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
func (h *taskHandler) retrying() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiting)
}

func (h *taskHandler) queueOfDead() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.deadIn
}

// busyTime is the time from the first command's start to the last one's end. It excludes idle time at either end,
// which would distort the rate.
func (h *taskHandler) busyTime() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended.Sub(h.began)
}

// onError reports results that the server rejected, and tasks that were cancelled.
func (h *taskHandler) onError(e switchyard.TaskError) {
	fmt.Fprintf(h.stderr, "switchyard: %s\n", cli.Printable(fmt.Sprint(e), cli.Unlimited))
}

// attemptError is the error of a failed attempt. Its text is the same with and without a type.
type attemptError struct {
	text string
	// brief is for the worker's log, which has the command's standard error already.
	brief                string
	parts                switchyard.Failure
	permanent, temporary bool
	// later, if not nil, is the snooze or hold that takes the place of the failure.
	later error
}

func (e *attemptError) Error() string { return e.text }
func (e *attemptError) Unwrap() error { return &e.parts }

func (h *taskHandler) HandleTask(ctx context.Context, job *switchyard.Job) error {
	h.running.Add(1)
	h.started.Add(1)
	defer h.running.Add(-1)
	stdout, output := h.stdout, &cappedBuffer{limit: maxOutputJSON}
	if h.json {
		stdout = output
	}
	start := time.Now()
	err := h.run(ctx, job, stdout)
	unknown, isUnknown := errors.AsType[*unknownOutcome](err)
	if isUnknown {
		err = unknown.error
		defer unknown.wait() // The outcome is printed first.
	}

	var failure *attemptError
	outcome := outcomeCompleted
	switch {
	case err == nil:
	case errors.Is(context.Cause(ctx), switchyard.ErrTaskCancelled):
		outcome = outcomeCancelled
	case !errors.As(err, &failure): // it was ended
		outcome = outcomeStopped
		h.stopped.Add(1)
		if isUnknown {
			h.leftLeased.Add(1)
		}
		err = switchyard.ErrRelease
	case failure.permanent:
		outcome = outcomeDead
		h.failed.Add(1)
		h.dead.Add(1)
		err = switchyard.NotRetryable(err)
	case failure.later != nil:
		outcome = outcomeSnoozed
		err = failure.later
	case failure.temporary && h.snooze > 0:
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
		h.writeLine(job, outcome, time.Since(start), failure, output)
	}
	return err
}

// run makes the attempt, and sets the job's result. Its error is an *attemptError, or that of ctx, perhaps in an *unknownOutcome.
func (h *taskHandler) run(ctx context.Context, job *switchyard.Job, stdout io.Writer) error {
	// An older server delivers all kinds.
	if h.onlyKinds != nil && !slices.Contains(h.onlyKinds, job.Kind) {
		text := fmt.Sprintf("this worker does not take the kind %q", job.Kind)
		return &attemptError{text: text, brief: text}
	}
	return h.attempt(ctx, job, stdout)
}

type workedView struct {
	ID              string  `json:"id"`
	Queue           string  `json:"queue,omitempty"`
	Kind            string  `json:"kind"`
	Key             string  `json:"key,omitempty"`
	Attempt         int     `json:"attempt"`
	Outcome         string  `json:"outcome"`
	Seconds         float64 `json:"seconds"`
	Output          *string `json:"output,omitempty"`
	OutputBase64    []byte  `json:"output_base64,omitempty"`
	OutputTruncated bool    `json:"output_truncated,omitempty"`
	Error           string  `json:"error,omitempty"`
	ErrorType       string  `json:"error_type,omitempty"`
}

func (h *taskHandler) writeLine(job *switchyard.Job, outcome string, took time.Duration, failure *attemptError, output *cappedBuffer) {
	v := workedView{ID: job.ID, Kind: job.Kind, Key: job.Key, Attempt: job.Attempt, Outcome: outcome, Seconds: took.Seconds(), OutputTruncated: output.cut()}
	if h.manyQueues {
		v.Queue = job.Queue
	}
	if failure != nil {
		v.Error, v.ErrorType = failure.text, failure.parts.Type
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
	limit   int
	kept    bytes.Buffer
	written int64
}

func (b *cappedBuffer) Write(p []byte) (int, error) {
	b.kept.Write(p[:min(len(p), b.limit-b.kept.Len())])
	b.written += int64(len(p))
	return len(p), nil
}

func (b *cappedBuffer) Bytes() []byte { return b.kept.Bytes() }
func (b *cappedBuffer) cut() bool     { return b.written > int64(b.limit) }

func (h *taskHandler) line(queue string) string {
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
	Cancelled int64   `json:"cancelled,omitempty"`
	Delayed   int64   `json:"delayed,omitempty"`
	Retrying  int64   `json:"retrying,omitempty"`
	Held      int64   `json:"held,omitempty"`
	Seconds   float64 `json:"seconds"`
	Rate      float64 `json:"rate"`
}

// summary prints what was done. left has the queue's counts at the end, if the
// worker ended because it was empty.
func (h *taskHandler) summary(a *cli.App, queue string, left *v1.QueueCounts) error {
	took, done := h.busyTime(), h.stats().Completed
	rate := 0.0
	if took > 0 {
		rate = float64(done) / took.Seconds()
	}
	v := workSummaryView{
		Queue: queue, Completed: done, Failed: h.failed.Load(), Dead: h.dead.Load(), Stopped: h.stopped.Load(), Cancelled: h.stats().Cancelled,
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
	leased := h.leftLeased.Load()
	if v.Stopped > leased {
		msg += fmt.Sprintf("; %s released", text.Plural(v.Stopped-leased, "task"))
	}
	if leased > 0 {
		msg += fmt.Sprintf("; %s left leased until the time limit", text.Plural(leased, "task"))
	}
	if v.Cancelled > 0 {
		msg += fmt.Sprintf("; %s cancelled", text.Plural(v.Cancelled, "task"))
	}
	if v.Delayed > 0 {
		msg += fmt.Sprintf("; %s delayed", text.Plural(v.Delayed, "task"))
	}
	if v.Retrying > 0 {
		msg += fmt.Sprintf("; %s waiting for a retry", text.Plural(v.Retrying, "task"))
	}
	if v.Held > 0 {
		msg += fmt.Sprintf("; %s waiting for a key, for other tasks or at a step", text.Plural(v.Held, "task"))
	}
	// Standard output belongs to the commands.
	_, err := fmt.Fprintln(a.Stderr, msg)
	return err
}
