package switchyardtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/steps"
)

// Outcome is what a worker has made of an attempt.
type Outcome string

// The outcomes of an attempt. Most are named after what the handler has returned.
const (
	Completed    Outcome = "completed"
	Failed       Outcome = "failed"
	NotRetryable Outcome = "not retryable"
	RetryAfter   Outcome = "retry after"
	Snoozed      Outcome = "snoozed"
	Released     Outcome = "released"
	// Suspended means that the handler waits at a step, or is restarted after one.
	Suspended Outcome = "suspended"
	// Refused means that the handler has succeeded, but the server has not completed the task: it was cancelled, for
	// example, or its lease had expired.
	Refused Outcome = "refused"
	// Unhandled is no attempt: Drain has left the task ready, because the Mux has no handler for its kind.
	Unhandled Outcome = "no handler for this kind"
)

// Run is one attempt of a task.
type Run struct {
	Queue, ID, Kind string
	Payload         []byte
	Attempt         int
	Outcome         Outcome
	// Delay is the duration of RetryAfter or Snooze.
	Delay time.Duration
	// Err is the error of the handler, a *switchyard.PanicError, or the server's refusal.
	Err error
	// Task is what the server knows of the task afterwards, such as its state and its result. It is nil if the task is gone.
	Task *switchyard.TaskInfo
}

// ownPrefix begins the names of this package's queues and workers.
const ownPrefix = "switchyardtest-"

// Run adds a task to a queue of its own, which Added and Drain ignore, and has a real worker run the handler once. It does
// not wait for the task's delay.
func (s *Server) Run(t testing.TB, handler switchyard.Handler, task switchyard.Task) Run {
	t.Helper()
	queue := ownPrefix + switchyard.NewID()
	_, err := s.Client.Queues().Create(t.Context(), queue, switchyard.QueueConfig{})
	must(t, err, "create a queue")
	task.RunAt, task.Delay = time.Time{}, 0
	_, err = s.Client.Add(t.Context(), queue, task)
	must(t, err, "add the task")
	runs := s.runRound(t, queue, handler, 1, false).runs
	if len(runs) == 0 {
		t.Fatalf("the handler got no task: it does not handle the kind %q, or the task waits for others", task.Kind)
	}
	return runs[0]
}

// startTurn starts a real worker that runs a task of a queue, if one is ready. The spy knows its calls by its identity,
// records them, and stops it after one task.
func (s *Server) startTurn(t testing.TB, queue string, handler switchyard.Handler, restart bool) *turn {
	ctx, stop := context.WithCancel(t.Context())
	if restart {
		ctx = context.WithValue(ctx, attempt.RestartKey{}, true)
	}
	turn, identity := &turn{queue: queue, over: stop, joins: make(chan member), ended: make(chan error, 1)}, ownPrefix+switchyard.NewID()
	s.spy.turns.Store(identity, turn)
	gather := func(handler any, size int, item any, call func([]any)) {
		called := make(chan struct{})
		select {
		case turn.joins <- member{handler, item, size, call, turn, called}:
		case <-ctx.Done():
		}
		select {
		case <-called:
		case <-ctx.Done():
		}
	}
	note := func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
			err := next.HandleTask(ctx, job)
			turn.mu.Lock()
			defer turn.mu.Unlock()
			turn.returned = err
			return err
		})
	}
	worker := switchyard.NewWorker(s.Client, queue, handler, switchyard.WorkerOptions{
		Identity: identity, Concurrency: 1, Polls: 1, Prefetch: -1, FlushTimeout: time.Minute, TaskLogs: true,
		Middleware: []switchyard.Middleware{note, switchyard.Recover()},
		Logger:     slog.New(slog.DiscardHandler), // The run tells what happened.
		OnError: func(e switchyard.TaskError) {
			turn.mu.Lock()
			defer turn.mu.Unlock()
			turn.refusal = e.Err
		},
	})
	go func() {
		defer stop()
		defer s.spy.turns.Delete(identity)
		turn.ended <- worker.Run(context.WithValue(ctx, gatherKey{}, gather))
	}()
	return turn
}

// runOf returns the attempt of a turn that has ended, if it has made one.
func (s *Server) runOf(t testing.TB, turn *turn) (run Run, ok bool) {
	t.Helper()
	turn.mu.Lock()
	defer turn.mu.Unlock()
	task, queue, returned, refusal := turn.task, turn.queue, turn.returned, turn.refusal
	if task == nil {
		return Run{}, false
	}
	s.spy.turns.Delete(string(task.GetLeaseToken()))
	payload := s.decoded(switchyard.Task{Payload: task.GetPayload()}).Payload
	run = Run{Queue: queue, ID: task.GetId(), Kind: task.GetKind(), Payload: payload, Attempt: int(task.GetAttempt()), Err: returned}
	// The outcome is what the worker has told the server, since middleware or a timeout may have overruled the handler.
	switch failure, release := turn.failure, turn.release; {
	case failure.GetNotRetryable():
		run.Outcome = NotRetryable
	case failure.GetRetryDelay() != nil:
		run.Outcome, run.Delay = RetryAfter, failure.GetRetryDelay().AsDuration()
	case release.GetDelay().AsDuration() > 0:
		run.Outcome, run.Delay = Snoozed, release.GetDelay().AsDuration()
	case release != nil && (errors.Is(returned, steps.ErrSuspended) || turn.waits):
		run.Outcome = Suspended
	case release != nil:
		run.Outcome = Released
	case failure != nil || returned != nil:
		run.Outcome = Failed
	case refusal != nil:
		run.Outcome, run.Err = Refused, refusal
	default:
		run.Outcome = Completed
	}
	if run.Err == nil && turn.failure != nil { // The handler has not returned, or not been called.
		run.Err = errors.New(turn.failure.GetError())
	}
	var err error
	run.Task, err = s.Client.Get(t.Context(), queue, run.ID, switchyard.ByKey(task.GetKey()))
	if !errors.Is(err, switchyard.ErrTaskNotFound) && !errors.Is(err, switchyard.ErrQueueNotFound) {
		must(t, err, "look at the task")
	}
	return run, true
}

// String describes the run on one line, unless its error has more.
func (r Run) String() string {
	if r.Outcome == Unhandled {
		return fmt.Sprintf("%s: %s", r.Kind, r.Outcome)
	}
	text := fmt.Sprintf("%s, attempt %d: %s", r.Kind, r.Attempt, outcomeText(r.Outcome, r.Delay))
	if r.Err != nil && r.Outcome != Snoozed && r.Outcome != Released && r.Outcome != Suspended {
		text += ": " + r.Err.Error()
	}
	return text
}

func outcomeText(o Outcome, delay time.Duration) string {
	if o == RetryAfter || o == Snoozed {
		return fmt.Sprint(o, " ", delay)
	}
	return string(o)
}

// RequireCompleted fails the test unless the run has completed its task.
func (r Run) RequireCompleted(t testing.TB) {
	t.Helper()
	r.require(t, Completed, 0)
}

// RequireFailed fails the test unless the handler has panicked or returned an ordinary error.
func (r Run) RequireFailed(t testing.TB) {
	t.Helper()
	r.require(t, Failed, 0)
}

// RequireNotRetryable fails the test unless the handler has returned switchyard.NotRetryable.
func (r Run) RequireNotRetryable(t testing.TB) {
	t.Helper()
	r.require(t, NotRetryable, 0)
}

// RequireRetryAfter fails the test unless the handler has returned switchyard.RetryAfter with d.
func (r Run) RequireRetryAfter(t testing.TB, d time.Duration) {
	t.Helper()
	r.require(t, RetryAfter, d)
}

// RequireSnoozed fails the test unless the handler has returned switchyard.Snooze with d.
func (r Run) RequireSnoozed(t testing.TB, d time.Duration) {
	t.Helper()
	if d <= 0 { // That is the same as a release.
		r.require(t, Released, 0)
		return
	}
	r.require(t, Snoozed, d)
}

func (r Run) require(t testing.TB, want Outcome, delay time.Duration) {
	t.Helper()
	if r.Outcome != want || r.Delay != delay {
		t.Fatalf("want %s, but got %v", outcomeText(want, delay), r)
	}
}
