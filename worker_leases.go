package switchyard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
)

// The lease renewer looks after leases: one goroutine for all seats, so that a task
// that ends soon costs no timer. It extends the leases of running tasks when a
// third of their time is over and hands back tasks that wait too long.

// extension is a lease on its way to be extended.
type extension struct {
	seat  *seat
	job   *Job
	lease time.Duration
}

// startRenewer starts the lease renewer and the watcher, and returns the function that ends them.
func (w *Worker) startRenewer() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { w.keep(ctx, &wg) })
	wg.Go(func() { w.watch(ctx, &wg) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// longestSilence is how long a running task goes at most without an extension of its lease. With an older server, the
// answer is also how the worker learns that the task was cancelled, which must not take a third of an hour's lease.
// Polls promise it as their heartbeat, so that the server can tell a worker that has died from a busy one.
const longestSilence = 15 * time.Second

// untilExtension is when a lease of that length is extended after it was granted.
func untilExtension(lease time.Duration) time.Duration { return min(lease/3, longestSilence) }

// shortestLease is the shortest that servers grant.
const shortestLease = 100 * time.Millisecond

// noteLease makes the lease renewer look often enough for leases of that length.
func (w *Worker) noteLease(lease time.Duration) {
	lease = max(lease, shortestLease)
	for {
		shortest := w.minLease.Load()
		if shortest != 0 && int64(lease) >= shortest {
			return
		}
		if w.minLease.CompareAndSwap(shortest, int64(lease)) {
			break
		}
		// Another poll was first; its lease may be the longer one.
	}
	select {
	case w.shorter <- struct{}{}:
	default:
	}
}

// keepInterval is how often the lease renewer looks: ten times in the shortest lease.
func (w *Worker) keepInterval() time.Duration {
	lease := time.Duration(w.minLease.Load())
	if lease == 0 {
		return time.Second
	}
	return min(max(lease/10, 10*time.Millisecond), time.Second)
}

func (w *Worker) keep(ctx context.Context, wg *sync.WaitGroup) {
	if w.opts.LeaseTime > 0 {
		w.noteLease(w.opts.LeaseTime)
	}
	every := w.keepInterval()
	timer := time.NewTimer(every)
	defer timer.Stop()
	w.pulse.Beat(time.Now(), every)
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.shorter:
		case <-timer.C:
		}
		now := time.Now()
		every = w.keepInterval()
		w.pulse.Beat(now, every)
		for _, job := range w.jobs.overdue(now) {
			w.late(job)
		}
		for from, due := range w.dueExtensions(now) {
			for batch := range slices.Chunk(due, maxResultBatch) {
				wg.Go(func() { w.extend(ctx, from.queue, batch) })
			}
		}
		timer.Reset(every)
	}
}

func (w *Worker) dueExtensions(now time.Time) map[*source][]extension {
	due := map[*source][]extension{}
	w.seats.each(func(s *seat) {
		switch {
		case s.lost != nil && !cancelled(s.lost):
		case s.lost == nil && !now.Before(s.job.deadline) && !s.job.leasedToTimeout():
			// Not known to the server's word, but to be reckoned with. The result
			// is still offered to the server in the end.
			s.cancel(ErrLeaseLost)
		case !s.extending && !now.Before(s.extendAt):
			s.extending = true
			due[s.job.source] = append(due[s.job.source], extension{s, s.job, s.job.lease})
		}
	})
	return due
}

// extend extends leases.
func (w *Worker) extend(ctx context.Context, queue string, batch []extension) {
	request := &v1.ExtendLeasesRequest{
		Namespace:  w.client.opts.namespace,
		Queue:      queue,
		Extensions: make([]*v1.ExtendLeasesRequest_Extension, len(batch)),
	}
	timeout := batch[0].lease
	for i, e := range batch {
		request.Extensions[i] = &v1.ExtendLeasesRequest_Extension{
			LeaseToken: e.job.token,
			LeaseTime:  durationProto(w.opts.LeaseTime),
		}
		timeout = min(timeout, e.lease)
	}
	ctx, cancel := context.WithTimeout(ctx, max(untilExtension(timeout), shortestLease))
	defer cancel()
	start := time.Now()
	response, err := w.client.tasks.ExtendLeases(ctx, request)
	if err == nil && len(response.GetResults()) != len(batch) {
		err = errResultCount
	}
	for i, e := range batch {
		itemErr := err
		if err == nil {
			itemErr = reason.FromItem(response.Results[i].GetError())
		}
		// An error of the whole request, a lost connection say, says nothing of
		// this lease.
		w.extended(e, itemErr, err == nil && itemErr != nil && !errclass.Transient(itemErr), start)
	}
}

// extended notes the result of an extension that was asked for at start.
func (w *Worker) extended(e extension, err error, lost bool, start time.Time) {
	s := e.seat
	s.mu.Lock()
	if s.job != e.job {
		s.mu.Unlock()
		return // it ended meanwhile
	}
	s.extending = false
	lost = lost && s.lose(err)
	switch {
	case s.lost != nil:
		// While the handler is stopping, each extension keeps the task's slot for only one heartbeat.
		s.extendAt = start.Add(untilExtension(e.lease) / 2)
	case err == nil:
		// The lease began anew after start, so this is the careful reckoning.
		e.job.deadline = start.Add(e.lease)
		s.extendAt = start.Add(untilExtension(e.lease))
		// If the task's partition has a new owner, that has no progress.
		s.progress.unsent = s.progress.set
	default:
		s.extendAt = time.Now().Add(min(e.lease/20, longestSilence/10))
	}
	s.mu.Unlock()
	if lost {
		w.leaseEnded(e.job, err)
	}
}
