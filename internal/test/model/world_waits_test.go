package model

import (
	"cmp"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The rule for dependents: waiting that a task cannot help does not count against it.

// waits is what a job remembers beyond its wait for parents and members.
type waits struct {
	runAt, deadline time.Time // its own, or zero
	// clockFrom is when the queue's time to live started at the earliest. The server's time is then taken over.
	clockFrom time.Time

	aside                 bool // the server shows it held for its unique value
	looked                bool
	orphan                bool // it is dead because of a parent
	lost                  bool // one of those is gone for good
	mayRevive, mustRevive bool

	// diedOf is the parent that the server last showed as the cause of its death.
	diedOf struct{ queue, id string }
}

// blocked reports whether a job waits for parents or members.
func (j *job) blocked() bool { return j.state == waiting && (j.waitingFor() != 0 || j.doomed) }

// hasOpenParents reports whether a new job will be blocked, or dead from the start.
func (j *job) hasOpenParents() bool {
	return slices.ContainsFunc(j.parents, func(p *job) bool { return p.live() || p.state != completed && !j.IgnoreFailedDependencies })
}

func (w *world) dependents(j *job) []*job {
	return w.where(func(o *job) bool { return o.stored() && slices.Contains(o.parents, j) })
}

// length is the number of jobs that count towards max_length.
func (w *world) length(s *site) int {
	return len(w.where(func(j *job) bool { return j.site == s && j.state == waiting && !j.blocked() && !j.aside }))
}

// dependentsLimit returns the max_dependents of a queue. Members get twice the room.
func (s *site) dependentsLimit(member bool) int {
	limit := int(cmp.Or(s.MaxDependents, s.MaxLength))
	if member {
		limit *= 2
	}
	return limit
}

// crowded reports whether a queue refuses dependents.
func (w *world) crowded(s *site, member bool) bool {
	limit := s.dependentsLimit(member)
	return limit > 0 && len(w.in(s, waiting))-w.length(s) >= limit
}

// counted has the times at which a job last counted towards max_length and max_dependents.
type counted struct{ queuedAt, asideAt time.Time }

func (w *world) noteCounted() {
	for _, j := range w.where(func(j *job) bool { return j.state == waiting }) {
		if j.blocked() || j.aside {
			j.asideAt = time.Now()
		} else {
			j.queuedAt = time.Now()
		}
	}
}

// countsAge is how old the counts of other partitions may be, as "Queue length" in docs/reference/rules-delivery.md states.
const countsAge = 100 * time.Millisecond

// seemsFull reports whether a partition may take its queue for too full for j. It adds its own count to older ones of the
// others, and so may count both a job that has just left and one that has come since.
func (w *world) seemsFull(j *job, dependent bool) bool {
	limit := int(j.site.MaxLength)
	at := func(o *job) time.Time { return o.queuedAt }
	if dependent {
		limit = j.site.dependentsLimit(j.Batch != nil)
		at = func(o *job) time.Time { return o.asideAt }
	} else if j.site.DropOldest {
		return false
	}
	return limit > 0 && len(w.where(func(o *job) bool { return o.site == j.site && time.Since(at(o)) <= countsAge })) >= limit
}

// startClock starts the queue's time to live, if it applies to a job.
func (j *job) startClock() {
	if j.site.TimeToLive != nil && j.deadline.IsZero() && !j.started && j.state == waiting && !j.blocked() {
		j.clockFrom = time.Now()
		j.expires = j.clockFrom.Add(j.site.TimeToLive.AsDuration())
	}
}

// expiresAs reports whether the server shows the right deadline for a waiting job.
func (j *job) expiresAs(seen *v1.Task) bool {
	at := seen.ExpiresAt.AsTime()
	// Nor does it run while the job waits for another one with its value.
	if seen.HeldBy == v1.HoldReason_HOLD_REASON_RUN_AGAIN && seen.ExpiresAt == nil && j.deadline.IsZero() {
		j.startClock()
		j.expires = time.Time{}
	} else if j.expires.IsZero() && !j.clockFrom.IsZero() && !j.started {
		j.startClock()
	}
	if seen.ExpiresAt == nil || j.expires.IsZero() {
		return seen.ExpiresAt == nil && j.expires.IsZero()
	}
	// The model learns late of an add that a kill has held up, and early of the end of a parent.
	if ttl := j.site.TimeToLive.AsDuration(); !j.clockFrom.IsZero() && at.After(j.clockFrom.Add(ttl-waitLimit)) && time.Until(at) <= ttl+max(time.Until(j.due), 0)+margin {
		j.expires, j.clockFrom = at, time.Time{}
	}
	return at.Sub(j.expires).Abs() < margin
}

// unblocked is called when a job may have stopped waiting for its parents and members.
func (w *world) unblocked(j *job) {
	if j.state == waiting && !j.blocked() {
		j.site.spared++
		if j.startClock(); !j.clockFrom.IsZero() {
			w.reached["the time to live starts after the wait"] = true
		}
	}
}

// hear tells a job that its parent is dead or has ended.
func (w *world) hear(j, parent *job) {
	failed := parent.state != completed && !j.IgnoreFailedDependencies
	j.doomed = j.doomed || failed && j.state == waiting
	if failed && parent.state != dead {
		j.lost, j.mustRevive = true, false
	}
	// After a redrive, the job waits for a dead parent again.
	if !failed || parent.state != dead {
		j.parents = slices.DeleteFunc(j.parents, func(p *job) bool { return p == parent })
		w.unblocked(j)
	}
}

// expect tells a job that a dead parent has come back. Which of several the job has died of is left to the server, but
// the job has to come back with the one that the server has named.
func (j *job) expect(parent *job) {
	if j.state == dead && j.orphan && !j.lost && (j.deadline.IsZero() || time.Now().Before(j.deadline)) {
		j.mayRevive = true
		named := j.diedOf.queue == parent.site.name && j.diedOf.id == parent.Id
		only := !slices.ContainsFunc(j.parents, func(p *job) bool { return p != parent && p.state == dead })
		j.mustRevive = (j.mustRevive || named || only) && (j.deadline.IsZero() || time.Until(j.deadline) > margin)
	}
}

// redrive makes a dead job wait again, without its times.
func (w *world) redrive(j *job) {
	j.state, j.attempt, j.due, j.expires, j.started, j.redriven = waiting, 0, time.Time{}, time.Time{}, true, true
	j.orphan, j.lost, j.mayRevive, j.mustRevive, j.excused = false, false, false, false, false
	j.site.spared++
	for _, o := range w.dependents(j) {
		o.expect(j)
	}
}

// revive brings a job back with its parent, as it was added.
func (w *world) revive(j *job) {
	w.reached["a redrive revives a dependent"] = true
	lost := j.lost
	w.redrive(j)
	j.started, j.due, j.expires, j.doomed, j.lost = false, j.runAt, j.deadline, lost, lost
	j.startClock()
}
