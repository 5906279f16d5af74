package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// The lease renewer looks after leases: one goroutine for all slots, so that a task
// that ends soon costs no timer. It extends the leases of running tasks when a
// third of their time is over and hands back tasks that wait too long.

// extension is a lease on its way to be extended.
type extension struct {
	slot  *slot
	job   *Job
	lease time.Duration
	// asked is the lease time in the request, or 0 for the same as before.
	asked time.Duration
	// deferTimeout is that of the request, or 0.
	deferTimeout time.Duration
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

// LongestSilence is how long a running task goes at most without an extension of its lease. With an older server, the
// answer is also how the worker learns that the task was cancelled, which must not take a third of an hour's lease.
// Polls promise it as their heartbeat, so that the server can tell a worker that has died from a busy one.
const LongestSilence = 15 * time.Second

// untilExtension is when a lease of that length is extended after it was granted.
func untilExtension(lease time.Duration) time.Duration { return min(lease/3, LongestSilence) }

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
		for to, due := range w.dueExtensions(now) {
			for batch := range slices.Chunk(due, maxResultBatch) {
				wg.Go(func() { w.extend(ctx, to.source.queue, batch) })
			}
		}
		timer.Reset(every)
	}
}

// extensionGroup has the leases that share a request.
type extensionGroup struct {
	source *source
	// partition is set after a failure, which may be that of another partition.
	partition partitionKey
}

func (w *Worker) dueExtensions(now time.Time) map[extensionGroup][]extension {
	due := map[extensionGroup][]extension{}
	w.slots.each(func(s *slot) {
		switch {
		case s.lost != nil && !cancelled(s.lost):
		case s.lost == nil && !s.unrenewed && !now.Before(s.job.deadline) && !s.leasedToTimeout():
			// Another worker may have the task by now. But the lease may also have outlasted an outage, so
			// extensions go on, and the outcome is still reported.
			s.unrenewed = true
			s.cancel(taskerr.ErrLeaseLost)
		case !s.extending && !now.Before(s.extendAt):
			s.extending = true
			to := extensionGroup{source: s.job.source}
			if s.extensionFailed {
				to.partition = partitionOf(s.job.token)
			}
			due[to] = append(due[to], extension{s, s.job, s.job.lease, cmp.Or(s.leaseTime, w.opts.LeaseTime), s.timeoutToDefer()})
		}
	})
	return due
}

// extend extends leases.
func (w *Worker) extend(ctx context.Context, queue string, batch []extension) {
	request := &v1.ExtendLeasesRequest{
		Namespace:  w.client.Namespace,
		Queue:      queue,
		Extensions: make([]*v1.ExtendLeasesRequest_Extension, len(batch)),
	}
	timeout := batch[0].lease
	for i, e := range batch {
		request.Extensions[i] = &v1.ExtendLeasesRequest_Extension{
			LeaseToken:   e.job.token,
			LeaseTime:    wire.Duration(e.asked),
			DeferTimeout: wire.Duration(e.deferTimeout),
		}
		timeout = min(timeout, e.lease)
	}
	ctx, cancel := context.WithTimeout(ctx, max(untilExtension(timeout), shortestLease))
	defer cancel()
	start := time.Now()
	response, err := w.client.Tasks.ExtendLeases(ctx, request)
	if err == nil && len(response.GetResults()) != len(batch) {
		err = wire.ErrResultCount
	}
	for i, e := range batch {
		itemErr := err
		if err == nil {
			itemErr = reason.FromItem(response.Results[i].GetError())
		}
		// An error of the whole request, a lost connection say, says nothing of
		// this lease.
		w.extended(e, itemErr, err == nil && itemErr != nil && !errclass.WorthResending(itemErr), start)
	}
}

// extended notes the result of an extension that was asked for at start.
func (w *Worker) extended(e extension, err error, lost bool, start time.Time) {
	s := e.slot
	s.mu.Lock()
	if s.job != e.job {
		s.mu.Unlock()
		return // it ended meanwhile
	}
	s.extending = false
	s.extensionFailed = err != nil
	lost = lost && s.lose(err)
	switch {
	case s.lost != nil:
		// While the handler is stopping, each extension keeps the task's slot for only one heartbeat.
		s.extendAt = start.Add(untilExtension(e.lease) / 2)
	case err == nil:
		// The lease began anew after start, so this is the careful reckoning.
		e.job.deadline = start.Add(e.lease)
		s.extendAt = start.Add(untilExtension(e.lease))
		if e.deferTimeout != s.timeoutToDefer() { // It has joined a batch meanwhile.
			s.extendAt = start
		}
		// If the task's partition has a new owner, that has no progress.
		s.progress.unsent = s.progress.set
	default:
		s.extendAt = time.Now().Add(min(e.lease/20, LongestSilence/10))
	}
	s.mu.Unlock()
	if lost {
		w.leaseEnded(e.job, err)
	}
}

// slot is the place of one handler: what runs there, for the lease renewer.
type slot struct {
	mu     sync.Mutex
	job    *Job // nil between two jobs
	ctx    context.Context
	cancel context.CancelCauseFunc
	// recorder is nil unless the job has used steps or its log. It changes under mu.
	recorder atomic.Pointer[recorder]
	// extendAt is when the lease is to be extended; extending: that is on its
	// way.
	extendAt        time.Time
	extending       bool
	extensionFailed bool
	// lost is what the server said when the lease was gone.
	lost error
	// unrenewed says that the handler was cancelled because no extension succeeded in time.
	unrenewed bool
	progress  slotProgress
	// group is set instead of job while the slot runs a group.
	group atomic.Pointer[[]*groupSlot]
	// inGroup marks the slot of a group's member.
	inGroup bool
	// groupHost is then the slot that runs the group.
	groupHost *slot
	// leaseTime, unless 0, replaces that of the worker for this job.
	leaseTime time.Duration
	batch     batchTimeout
	// begun is false while a suspect waits for its turn.
	begun bool
	// resume lets other tasks go on after one that runs alone.
	resume func()
	// awaits counts the handler's waits for tasks of the worker's own queues, the first of which began at awaitsSince.
	awaits      int
	awaitsSince time.Time
	// parked says that its job waits in a batch or is stuck, and that another slot has taken its place.
	parked atomic.Bool
}

// leasedToTimeout is as for its job. Called with mu held.
func (s *slot) leasedToTimeout() bool { return !s.batch.paused && s.job.leasedToTimeout() }

// cancelled reports whether a lease was lost because its task was removed. The server then keeps the task's slot for as
// long as the worker extends the lease, or until it releases it.
func cancelled(lost error) bool {
	return errors.Is(lost, taskerr.ErrTaskCancelled) || errors.Is(lost, taskerr.ErrTaskNotFound)
}

// vacate takes the job off the slot, and returns why its lease is lost, if it is.
func (s *slot) vacate() (lost error) {
	s.mu.Lock()
	cancel, lost := s.cancel, s.lost
	s.job = nil
	s.ctx = nil
	s.cancel = nil
	s.progress = slotProgress{}
	s.recorder.Store(nil)
	s.mu.Unlock()
	cancel(context.Canceled)
	return lost
}

// endedByOutage reports whether a handler has failed after it was cancelled for want of an extension. Libraries and commands
// report a cancellation in many ways, so that holds for any error but a permanent one.
func (w *Worker) endedByOutage(s *slot, err error) bool {
	if w.program.Describe(err).NotRetryable {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unrenewed
}

// lose cancels the job because of what the server said, and reports whether that is news. Called with mu held.
func (s *slot) lose(err error) bool {
	if s.lost != nil {
		return false
	}
	s.lost = err
	switch {
	case errors.Is(err, taskerr.ErrTaskCancelled):
		err = cancellation{err}
	case leaseOver(err) && status.Code(err) == codes.DeadlineExceeded: // by a clock that is ahead, as in switchyardtest
		err = taskerr.ErrAttemptTimedOut
	case !errors.Is(err, taskerr.ErrLeaseLost):
		err = fmt.Errorf("%w: %w", taskerr.ErrLeaseLost, err)
	}
	s.cancel(err)
	return true
}

// cancellation is the cause for a cancelled task. It also matches ErrLeaseLost, which is all that older handlers ask for.
type cancellation struct{ error }

func (c cancellation) Unwrap() []error { return []error{c.error, taskerr.ErrLeaseLost} }

// slots are those of a worker.
type slots struct {
	mu  sync.Mutex
	all map[*slot]struct{}
}

func (ss *slots) add() *slot {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.all == nil {
		ss.all = map[*slot]struct{}{}
	}
	s := new(slot)
	ss.all[s] = struct{}{}
	return s
}

func (ss *slots) remove(s *slot) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.all, s)
}

// each calls f for each slot that has a job, with the slot's lock held.
func (ss *slots) each(f func(*slot)) {
	visit := func(s *slot) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.job != nil {
			f(s)
		}
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.all {
		visit(s)
		if group := s.group.Load(); group != nil {
			for _, g := range *group {
				visit(&g.slot)
			}
		}
	}
}
