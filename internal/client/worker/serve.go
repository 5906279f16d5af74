package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// errGoexit is the error of a handler that ended its goroutine.
var errGoexit = errors.New("the handler called runtime.Goexit")

// serve runs tasks, one after the other, until the worker stops. finished says
// that the slot's last task ended its goroutine.
func (w *Worker) serve(s *slot, finished bool) {
	var running *Job
	defer func() {
		if running == nil {
			w.slots.remove(s)
			w.handlers.Done()
			return
		}
		// The handler called runtime.Goexit, as testing's FailNow does. Its
		// goroutine is lost, the slot is not.
		w.settle(s, running, errGoexit)
		go w.serve(s, true)
	}()
	for !s.parked.Load() {
		job := w.jobs.next(finished, w.late)
		if job == nil {
			return
		}
		finished = true
		if job.more != nil && job.more.run != nil {
			job.more.run()
			continue
		}
		if job.alone {
			w.results.release(job.next)
			job.next = nil
		}
		if job.next != nil {
			w.serveGroup(s, job)
			continue
		}
		ctx := s.begin(job)
		running = job
		err := w.call(ctx, job)
		running = nil
		w.settle(s, job, err)
	}
}

// begin puts a job into the slot.
func (s *slot) begin(job *Job) context.Context {
	ctx, cancel := context.WithCancelCause((*jobContext)(job))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.job, s.ctx, s.cancel = job, ctx, cancel
	job.slot = s
	s.extendAt = job.deadline.Add(untilExtension(job.lease) - job.lease)
	s.extending = false
	s.lost = nil
	s.begun = !job.suspect
	s.resume = nil
	s.leaseTime = 0
	s.unrenewed = false
	s.extensionFailed = false
	s.batch = batchTimeout{}
	return ctx
}

// call makes an attempt.
func (w *Worker) call(ctx context.Context, job *Job) (err error) {
	if job.suspect {
		leave, ok := w.admit(ctx, job)
		defer leave()
		if !ok {
			return taskerr.ErrRelease
		}
	}
	if job.timeout > 0 {
		err = w.handleInTime(ctx, job)
	} else {
		err = w.handle(ctx, job)
	}
	if err == nil && !job.Result().IsZero() {
		return w.checkResult(ctx, job)
	}
	return w.postponeIfUnreadable(job, err)
}

func (w *Worker) handleInTime(ctx context.Context, job *Job) error {
	ctx, cancel := job.withTimeout(ctx)
	defer cancel()
	err := w.handle(ctx, job)
	if context.Cause(ctx) == taskerr.ErrAttemptTimedOut {
		if r := job.slot.recorder.Load(); r != nil && r.disk.excuses(job.timeout, time.Now()) {
			return releaseIfInterrupted(err)
		}
		return taskerr.TimedOut(job.timeout, err)
	}
	return err
}

// checkResult encodes the result. It turns one that cannot be stored into an error, or drops it if the server stores none.
func (w *Worker) checkResult(ctx context.Context, job *Job) error {
	result, err := w.client.Codecs.Write(ctx, "the result", job.Result(), job.valueInfo(api.RoleResult), w.encodeWithRetries)
	if err != nil {
		return err
	}
	job.more.result = result
	server := w.client.Facts(ctx)
	limit := w.client.RequestRoom(server)
	if server != nil && server.Limits.GetResultBytes() > 0 {
		limit = min(limit, int(server.Limits.GetResultBytes()))
	}
	switch {
	case !server.MayHave(rpc.FeatureResults):
		w.dropResults()
		job.more.result = valuecodec.Value{}
	case len(result.Data) > limit:
		message := fmt.Sprintf("the result has %d bytes, but at most %d are allowed; "+envelope.OffloadAdvice, len(result.Data), limit)
		return taskerr.NotRetryable(w.program.Failure(api.ErrorResultTooLarge, message))
	}
	return nil
}

func (w *Worker) dropResults() {
	w.resultsDropped.Do(func() {
		w.log.Write(slog.LevelWarn, "results", "the server cannot store results until it is upgraded; completing tasks without them")
	})
}

// handle runs the handler.
func (w *Worker) handle(ctx context.Context, job *Job) (err error) {
	defer func() {
		if value := recover(); value != nil {
			w.panics.Add(1)
			err = w.program.PanicError(value)
		}
		if r := job.slot.recorder.Load(); r != nil {
			err = r.end(err)
		}
	}()
	if err := w.decodeJob(ctx, job); err != nil {
		return err
	}
	if w.limit != nil {
		call := &handlerCall{slot: job.slot}
		ctx = w.limit.begin(ctx, call)
		defer w.limit.end(call)
	}
	err = job.Handle(ctx)
	if err == nil {
		return nil
	}
	if _, _, panicked := w.program.AsPanic(err); panicked { // by the Recover middleware
		w.panics.Add(1)
	}
	return err
}

// settle frees the slot and sends the result on its way.
func (w *Worker) settle(s *slot, job *Job, err error) {
	w.batches.withdraw(w, job)
	switch lost := s.vacate(); {
	case cancelled(lost):
		w.results.stopped(job)
	case err == nil && (lost == nil || w.opts.AcceptExpired):
		w.results.completed(job)
	case lost != nil:
		// Somebody else has the task, or it is gone.
	case errors.Is(err, taskerr.ErrRelease), w.interrupted(err), w.endedByOutage(s, err):
		if hold, ok := errors.AsType[taskerr.Hold](err); ok {
			w.hold(job, hold)
		}
		var delay taskerr.Snooze
		errors.As(err, &delay)
		w.results.snooze(job, time.Duration(delay))
	default:
		w.fail(job, err)
	}
	if job.alone && s.resume != nil {
		s.resume()
	}
}

// fail reports a failed attempt.
func (w *Worker) fail(job *Job, err error) {
	w.logFailure(job, err)
	if w.opts.OnFailure != nil {
		w.opts.OnFailure(job.View, err)
	}
	w.results.failed(job, err)
}

// logFailure logs the error of a handler.
func (w *Worker) logFailure(job *Job, err error) {
	args := []any{"kind", job.Kind(), "id", job.ID(), "attempt", job.Attempt(), "max_attempts", job.MaxAttempts()}
	if value, stack, ok := w.program.AsPanic(err); ok {
		if w.client.EncodesTexts {
			value = envelope.Placeholder
			stack = envelope.Placeholder
		}
		w.log.Write(slog.LevelError, "panic "+job.Kind(), "a handler panicked", append(args, "panic", value, "stack", stack)...)
		return
	}
	w.log.Write(slog.LevelWarn, "failure "+job.Kind(), "an attempt failed", append(args, "error", w.printable(err))...)
}

// releaseWaiting releases the tasks that have not started, and for which is returns true.
func (w *Worker) releaseWaiting(is func(*Job) bool) {
	for _, job := range w.jobs.remove(is) {
		w.results.release(job)
	}
}

// interrupted says whether a handler failed only because the worker stopped: its
// attempt does not count.
func (w *Worker) interrupted(err error) bool {
	return w.jobsCtx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, taskerr.ErrWorkerStopped))
}

// late releases a task that waited too long to start. It does so even if the lease seems to be over: the worker's
// deadline is a cautious estimate, and a lease that is left to expire costs the task an attempt.
func (w *Worker) late(job *Job) { w.results.release(job) }
