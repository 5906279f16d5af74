package worker

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// With Options.TasksPerKey, a poll can bring several tasks of one key: a group. Only its first job
// waits for a handler, and the others follow wherever that one goes.

// linkGroups links each job behind the one before with its key, and marks it as removed.
func linkGroups(jobs []Job) {
	last := map[string]*Job{}
	for i := range jobs {
		job := &jobs[i]
		if job.request != nil { // It must stay in its batch.
			continue
		}
		key := job.Key()
		if before := last[key]; before != nil && key != "" {
			before.next = job
			job.removed = true
		}
		last[key] = job
	}
}

// groupSlot holds a job from the start of its group to the end, so that its lease is extended all that time.
type groupSlot struct {
	slot
	ctx context.Context
	// A job is either claimed by serveGroup or released by releaseGroupTails. Both change under mu.
	claimed, released bool
}

// claim reports whether the job is still the group's to run or settle.
func (s *groupSlot) claim() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claimed = !s.released
	return s.claimed
}

// releaseGroupTails releases, in each running group, the first waiting job for which late returns true and all behind it.
func (w *Worker) releaseGroupTails(wg *sync.WaitGroup, late func(*Job) bool) {
	w.slots.mu.Lock()
	defer w.slots.mu.Unlock()
	for s := range w.slots.all {
		group := s.group.Load()
		if group == nil {
			continue
		}
		var inTail bool
		for _, g := range (*group)[1:] {
			g.mu.Lock()
			if job := g.job; !g.claimed && !g.released && (inTail || late(job)) {
				g.released = true
				inTail = true
				wg.Go(func() { w.settle(&g.slot, job, taskerr.ErrRelease) })
			}
			g.mu.Unlock()
		}
	}
}

// leased reports whether the worker can still count on the lease.
func (s *groupSlot) leased() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx.Err() == nil && polling.LeaseLeft(s.job.deadline, time.Now()) > 0
}

// serveGroup runs the jobs of a group in order, until one of them does not succeed or the worker stops.
func (w *Worker) serveGroup(s *slot, head *Job) {
	var group []*groupSlot
	for head != nil {
		job, g := head, &groupSlot{}
		head, job.next, g.inGroup = job.next, nil, true
		g.groupHost = s
		g.ctx = g.begin(job)
		group = append(group, g)
	}
	s.group.Store(&group)
	defer s.group.Store(nil)

	var succeeded int
	var err error
	// The handlers get a goroutine of their own, because they may end it.
	var handlers sync.WaitGroup
	handlers.Go(func() {
		var timeout time.Duration // of the jobs that wait for their completion
		for i, g := range group {
			if w.jobs.stopped() || !g.claim() || !g.leased() || g.job.alone {
				return
			}
			if i > 0 && g.job.losesTime(time.Now()) || timeout > 0 && (g.job.timeout == 0 || g.job.timeout > timeout) {
				return
			}
			timeout = g.job.timeout
			err = errGoexit // in case the call does not return
			if err = w.call(g.ctx, g.job); err != nil {
				return
			}
			// Without its lease, this job may run again, and that has to be before the next one.
			succeeded++
			if !g.leased() {
				return
			}
		}
	})
	handlers.Wait()

	w.completeGroup(group[:succeeded])
	unstarted := false
	for i, g := range group[succeeded:] {
		if i > 0 || err == nil {
			err = taskerr.ErrRelease
		}
		if g.claim() {
			unstarted = unstarted || g.job.unstarted
			g.job.unstarted = unstarted
			w.settle(&g.slot, g.job, err)
		}
	}
}

// completeGroup completes jobs in order. Of two concurrent requests, only the second might arrive, and then
// a task would be repeated after its successor.
func (w *Worker) completeGroup(group []*groupSlot) {
	var acks []ack
	for _, g := range group {
		job := g.job
		if lost := g.vacate(); cancelled(lost) {
			w.results.stopped(job)
		} else if lost == nil || w.opts.AcceptExpired {
			a := completion(job)
			a.ordered = true
			acks = append(acks, a)
		}
	}
	if r := &w.results; len(acks) > 0 && r.admit(&acks[0].job.source.complete, true, acks...) {
		r.running.Add(1)
		go func() {
			defer r.running.Done()
			r.sendInParts(&acks[0].job.source.complete, acks)
		}()
	}
}
