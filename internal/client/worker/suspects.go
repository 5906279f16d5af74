package worker

import (
	"context"
	"log/slog"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
)

// Suspects are tasks that were with a worker when it died. They wait on their slots, and start a few at a time or alone; see
// "Crashes" in docs/reference/protocol.md.

const (
	// aloneWait bounds both how long a suspect waits to be alone, and how long the other tasks then wait for it.
	aloneWait = 30 * time.Second
	// suspectPause is how often those who wait look again. That is rare, so nothing has to wake them.
	suspectPause = 2 * time.Millisecond
)

type suspects struct {
	mu      sync.Mutex
	ramp    polling.Ramp
	waiting int
	alone   bool // one has its turn to be alone
}

func (s *suspects) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func isInnocent(job *Job) bool { return !job.suspect }

// admit waits for the turn of a suspect, and begins its attempt. The caller calls leave after the attempt, even without ok.
func (w *Worker) admit(ctx context.Context, job *Job) (leave func(), ok bool) {
	w.log.Write(slog.LevelWarn, "suspect "+job.Kind(), "a task was never reported on, so it may hang or crash its worker",
		"kind", job.Kind(), "id", job.ID(), "attempt", job.Attempt(), "alone", job.alone, "error", job.LastError())
	s := &w.suspects
	leave = func() {}
	s.with(func() { s.waiting++ })
	ok = w.waitFor(ctx, func() (turn bool) {
		s.with(func() {
			if turn = !s.alone && (job.alone || s.ramp.Enter(time.Now())); turn {
				s.alone = job.alone
				s.waiting--
			}
		})
		return turn
	})
	switch {
	case !ok:
		s.with(func() { s.waiting-- })
	case job.alone:
		resume := w.clearFor(ctx)
		job.slot.mu.Lock()
		job.slot.resume = resume
		job.slot.mu.Unlock()
	default:
		leave = func() { s.with(func() { s.ramp.Leave(time.Now()) }) }
	}
	return leave, ok && !w.jobs.stopped() && w.beginAttempt(ctx, job)
}

// waitFor reports whether done has returned true before ctx ended or the worker stopped.
func (w *Worker) waitFor(ctx context.Context, done func() bool) bool {
	for pause := suspectPause; !done(); pause = min(pause+time.Millisecond, 10*suspectPause) {
		select {
		case <-ctx.Done():
			return false
		case <-w.stopping:
			return false
		case <-time.After(pause):
		}
	}
	return true
}

// clearFor waits until a crash of the calling handler would cost no other task an attempt. The others go on once settled has
// been called and the server has its outcome, since a crash of theirs could be its death.
func (w *Worker) clearFor(ctx context.Context) (settled func()) {
	s := &w.suspects
	w.jobs.halt(true)
	w.releaseWaiting(isInnocent)
	ctx, cancel := context.WithTimeout(ctx, aloneWait)
	defer cancel()
	w.waitFor(ctx, func() (clear bool) {
		s.with(func() { clear = w.jobs.busySlots() <= s.waiting+1 })
		return clear && w.results.unacknowledged() == 0
	})
	resume := sync.OnceFunc(func() {
		w.jobs.halt(false)
		s.with(func() { s.alone = false })
	})
	timer := time.AfterFunc(aloneWait, resume)
	return func() {
		if timer.Stop() {
			w.waitFor(w.jobsCtx, func() bool { return w.results.unacknowledged() == 0 })
			resume()
		}
	}
}

// beginAttempt tells the server that a suspect starts, and starts its timeout.
func (w *Worker) beginAttempt(ctx context.Context, job *Job) bool {
	c := w.client
	request := &v1.ExtendLeasesRequest{Namespace: c.Namespace, Queue: job.source.queue,
		Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: job.token, Begin: true}}}
	// After a lost answer, nobody knows since when the timeout runs. So there is no retry: the task is released.
	ctx, cancel := context.WithTimeout(ctx, LongestSilence)
	defer cancel()
	response, err := c.Tasks.ExtendLeases(ctx, request)
	if err != nil || len(response.GetResults()) != 1 || response.Results[0].GetError() != nil {
		return false
	}
	job.slot.mu.Lock()
	defer job.slot.mu.Unlock()
	job.received = time.Now()
	job.slot.begun = true
	return true
}

// halt stops or resumes fetching and starting tasks.
func (d *dispatch) halt(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.halted.Store(on)
	d.wakeHandler()
	d.wakePoller()
}

// busySlots counts the running handlers, and the batches that are about to run.
func (d *dispatch) busySlots() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.running + len(d.calls) + min(d.wanted, 1)
}
