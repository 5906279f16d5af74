package activity

import (
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// Source reports what one partition does. Only Polled and Bytes may be called from other goroutines than the partition's.
type Source struct {
	q *queue
	// What the queue has been told.
	events  [partition.NumStats]int64
	polls   int
	limited bool
	working bool
	bytes   atomic.Int64
}

// Enter returns the source of a partition that was loaded. Call its Leave at the end.
func (t *Table) Enter(name Name) Source {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queue(name)
	q.partitions++
	return Source{q: q}
}

// Leave takes the partition's share out of the gauges.
func (s *Source) Leave() {
	s.set(0, false, false)
	s.setBytes(0)
	s.q.table.mu.Lock()
	defer s.q.table.mu.Unlock()
	if s.q.partitions--; s.q.partitions == 0 && s.q.own.Load() == nil {
		delete(s.q.table.queues, s.q.name)
	}
}

// Bytes returns the estimated memory of the partition.
func (s *Source) Bytes() int64 { return s.bytes.Load() }

// Bytes returns the estimated memory of all partitions.
func (t *Table) Bytes() int64 { return t.bytes.Load() }

func (s *Source) setBytes(n int64) {
	// Whole KiB spare most turns the counter that all partitions share.
	if n &^= 1<<10 - 1; n != s.bytes.Load() {
		s.q.table.bytes.Add(n - s.bytes.Swap(n))
	}
}

// Update reports what has changed since the last call, and empties the partition's measures.
func (s *Source) Update(now *partition.Observation) {
	s.set(now.Polls, now.RateLimited, now.Working)
	s.setBytes(now.Bytes)
	// Each measure comes with an event, so turns without one take no lock.
	if *now.Events == s.events {
		return
	}
	to := s.q.series()
	var events int64
	to.mu.Lock()
	to.hasTasks = true
	for i, n := range now.Events {
		to.events[i] += n - s.events[i]
		events += n - s.events[i]
	}
	now.Measures.Wait.MoveTo(&to.wait)
	now.Measures.Run.MoveTo(&to.run)
	if to != &s.q.table.other {
		to.addKindRuns(now.Measures.KindRuns)
	}
	now.Measures.KindRuns = now.Measures.KindRuns[:0]
	if now.Measures.Failures != nil {
		// Kinds would be meaningless across unrelated queues.
		to.addFailures(now.Measures.Failures, to != &s.q.table.other)
		now.Measures.Failures = nil
	}
	to.mu.Unlock()
	s.events = *now.Events
	s.q.events.Add(events)
}

func (s *Source) set(polls int, limited, working bool) {
	if working != s.working {
		if s.working = working; working {
			s.q.working.Add(1)
		} else {
			s.q.working.Add(-1)
		}
	}
	if polls != s.polls {
		if s.polls == 0 {
			s.q.series() // A waiting worker is a reason to be shown.
		}
		s.q.polls.Add(int64(polls - s.polls))
		s.polls = polls
	}
	if limited != s.limited {
		change := 1
		if s.limited = limited; !limited {
			change = -1
		}
		s.q.countLimited(change)
	}
}

// limitedTime measures for how long a rate limit holds up any partition of a queue. Adding up the times of the
// partitions would give more than a second per second.
type limitedTime struct {
	mu         sync.Mutex
	partitions int   // that are held up
	since      int64 // up to when the time has been counted
}

// countLimited counts the time that has passed under a limit, and changes the number of partitions under it.
func (q *queue) countLimited(change int) {
	l := &q.limited
	l.mu.Lock()
	now, passed := q.table.o.Now(), int64(0)
	if l.partitions > 0 {
		passed = now - l.since
	}
	l.since = now
	l.partitions += change
	l.mu.Unlock()
	if passed > 0 {
		q.count(func(s *series) { s.limited += float64(passed) })
	}
}

func (l *limitedTime) running() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.partitions > 0
}

// Outcome is how a poll has ended.
type Outcome uint8

// The outcomes of a poll.
const (
	GotTasks  Outcome = iota
	Empty             // its wait has ended without a task
	Cancelled         // the worker has gone away
	Failed
)

var outcomeNames = [...]string{GotTasks: "tasks", Empty: "empty", Cancelled: "cancelled", Failed: "failed"}

// Polled counts a worker's poll of the partition.
func (s *Source) Polled(outcome Outcome) {
	s.q.series().polls[outcome].Add(1)
	// A poll with tasks has events that show the queue to be active.
	if outcome != GotTasks {
		s.q.touched.Store(true)
	}
}

// count changes the counters of a queue for something that is too rare to make it busy.
func (q *queue) count(change func(*series)) {
	q.touched.Store(true)
	s := q.series()
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

func (t *Table) count(name Name, change func(*series)) {
	t.mu.Lock()
	q := t.queue(name)
	t.mu.Unlock()
	q.count(change)
}

// Panicked counts a partition that was unloaded because of a bug.
func (t *Table) Panicked(name Name) { t.count(name, func(s *series) { s.panics++ }) }

// Rescaled counts a change of a queue's number of partitions.
func (t *Table) Rescaled(name Name) { t.count(name, func(s *series) { s.rescales++ }) }

// Refused counts a task that a full queue did not take. That is not among the stats of a partition, which may refuse a
// task and then take it after a new census.
func (t *Table) Refused(name Name) { t.count(name, func(s *series) { s.hasTasks = true; s.refused++ }) }

// ScheduleEvent is something that a schedule does when it is due.
type ScheduleEvent uint8

// The events of schedules; see docs/guides/schedules.md.
const (
	Fired ScheduleEvent = iota
	Skipped
	Replaced
	Missed
	Postponed
)

var scheduleEventNames = [...]string{Fired: "fired", Skipped: "skipped", Replaced: "replaced", Missed: "missed", Postponed: "postponed"}

// Scheduled counts n events of a queue's schedules.
func (t *Table) Scheduled(name Name, event ScheduleEvent, n int) {
	t.count(name, func(s *series) { s.schedules[event] += int64(n) })
}
