package switchyard

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// seat is the place of one handler: what runs there, for the lease renewer.
type seat struct {
	mu     sync.Mutex
	job    *Job // nil between two jobs
	cancel context.CancelCauseFunc
	// extendAt is when the lease is to be extended; extending: that is on its
	// way.
	extendAt  time.Time
	extending bool
	// lost is what the server said when the lease was gone.
	lost error
	// group is set instead of job while the seat runs a group.
	group atomic.Pointer[[]*groupSeat]
}

// cancelled reports whether a lease was lost because its task was removed. The server then keeps the task's slot for as
// long as the worker extends the lease, or until it releases it.
func cancelled(lost error) bool {
	return errors.Is(lost, ErrTaskCancelled) || errors.Is(lost, ErrTaskNotFound)
}

// vacate takes the job off the seat, and returns why its lease is lost, if it is.
func (s *seat) vacate() (lost error) {
	s.mu.Lock()
	cancel, lost := s.cancel, s.lost
	s.job, s.cancel = nil, nil
	s.mu.Unlock()
	cancel(context.Canceled)
	return lost
}

// serve runs tasks, one after the other, until the worker stops. finished says
// that the seat's last task ended its goroutine.
func (w *Worker) serve(s *seat, finished bool) {
	var running *Job
	defer func() {
		if running == nil {
			w.handlers.Done()
			return
		}
		// The handler called runtime.Goexit, as testing's FailNow does. Its
		// goroutine is lost, the seat is not.
		w.settle(s, running, errGoexit)
		go w.serve(s, true)
	}()
	for {
		job := w.jobs.next(finished, w.late)
		if job == nil {
			return
		}
		finished = true
		if job.next != nil {
			w.serveGroup(s, job)
			continue
		}
		ctx := w.begin(s, job)
		running = job
		err := w.call(ctx, job)
		running = nil
		w.settle(s, job, err)
	}
}

// begin seats a job.
func (w *Worker) begin(s *seat, job *Job) context.Context {
	ctx, cancel := context.WithCancelCause(w.jobsCtx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.job, s.cancel = job, cancel
	s.extendAt = job.deadline.Add(untilExtension(job.lease) - job.lease)
	s.extending, s.lost = false, nil
	return ctx
}

// call runs the handler.
func (w *Worker) call(ctx context.Context, job *Job) (err error) {
	defer func() {
		if value := recover(); value != nil {
			w.panics.Add(1)
			err = newPanicError(value)
		}
	}()
	err = w.handler.HandleTask(ctx, job)
	var panicked *PanicError
	if err != nil && errors.As(err, &panicked) { // by the Recover middleware
		w.panics.Add(1)
	}
	return err
}

// settle frees the seat and sends the result on its way.
func (w *Worker) settle(s *seat, job *Job, err error) {
	switch lost := s.vacate(); {
	case cancelled(lost):
		w.results.stopped(job)
	case err == nil && (lost == nil || w.opts.AcceptExpired):
		w.results.completed(job)
	case lost != nil:
		// Somebody else has the task, or it is gone.
	case errors.Is(err, ErrRelease), w.interrupted(err):
		var delay snoozeError
		errors.As(err, &delay)
		w.results.snooze(job, time.Duration(delay))
	default:
		w.log.attemptFailed(job, err)
		w.results.failed(job, err)
	}
}

// interrupted says whether a handler failed only because the worker stopped: its
// attempt does not count.
func (w *Worker) interrupted(err error) bool {
	return w.jobsCtx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, ErrWorkerStopped))
}

// late releases a task that waited too long to start. It does so even if the lease seems to be over: the worker's
// deadline is a cautious estimate, and a lease that is left to expire costs the task an attempt.
func (w *Worker) late(job *Job) { w.results.release(job) }
