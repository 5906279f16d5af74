package journal

import (
	"cmp"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func (r *Run) suspended() bool { return r.task.Held.Reasons&rows.HeldByWait != 0 }

// loadWaits reads the open waits from the head.
func (r *Run) loadWaits() {
	r.waits = r.head.Waits()
	if len(r.waits) == 0 {
		if s := r.step(r.head.Waiting); s != nil {
			r.openWait(s)
		}
	}
	if !r.suspended() {
		return
	}
	// An operator may have rescheduled the task. That moves its first deadline, and none can be earlier.
	at := r.task.Held.JournalTimer(r.task.Seq).At
	for i := range r.waits {
		if i == 0 || r.waits[i].Deadline < at {
			r.waits[i].Deadline = at
		}
	}
}

// listWaits finds the waits that workers of the first version have left behind.
func (r *Run) listWaits() {
	if !r.state.WaitsListed && r.stored.Entries > 0 {
		for _, s := range r.current() {
			if s.State == rows.StepWaiting && s.Type.Called() {
				r.openWait(s)
				r.resolve(s)
			}
		}
	}
	r.state.WaitsListed = true
}

func (r *Run) waitIndex(number uint64) int {
	return slices.IndexFunc(r.waits, func(w rows.OpenWait) bool { return w.Number == number })
}

// openWait lists a wait behind those with the same deadline, unless it is listed.
func (r *Run) openWait(s *entry) {
	if r.waitIndex(s.Number) >= 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(r.waits, s.Deadline+1, func(w rows.OpenWait, at int64) int { return cmp.Compare(w.Deadline, at) })
	r.waits = slices.Insert(r.waits, i, rows.OpenWait{Number: s.Number, Type: s.Type, Deadline: s.Deadline})
}

// closeWait takes a wait off the list, if it is there, and lets the task go on.
func (r *Run) closeWait(number uint64) {
	if i := r.waitIndex(number); i >= 0 {
		r.waits = slices.Delete(r.waits, i, i+1)
		r.wake()
	}
}

// wake resumes a suspended task, and keeps a leased one from being suspended.
func (r *Run) wake() {
	r.edit.WaitUntil = new(int64(0))
	r.edit.Resume = r.edit.Resume || r.suspended()
}

// waitsOf returns the open waits of a type, the oldest first.
func (r *Run) waitsOf(kind rows.StepType) []*entry {
	var all []*entry
	for _, w := range r.waits {
		if w.Type == kind && r.step(w.Number) != nil {
			all = append(all, r.step(w.Number))
		}
	}
	slices.SortFunc(all, byNumber)
	return all
}

// deadline returns when a wait ends at the latest.
func (r *Run) deadline(s *rows.Step) int64 {
	if i := r.waitIndex(s.Number); i >= 0 {
		return r.waits[i].Deadline
	}
	return s.Deadline
}

// endDueWaits comes before anything else that can end a step, since the timer of a deadline may be late.
func (r *Run) endDueWaits() {
	for len(r.waits) > 0 && r.waits[0].Deadline <= r.Time {
		number := r.waits[0].Number
		r.resolve(r.step(number))
		r.closeWait(number) // A repair may have removed the entry.
	}
}

// Refresh ends the waits of a leased task that are due.
func (r *Run) Refresh() {
	r.OldFormat = false // The frontend has checked the level.
	r.listWaits()
	r.endDueWaits()
}

// resolve ends a wait if it is over. s may be nil, or any other step.
func (r *Run) resolve(s *entry) {
	if s == nil || s.State != rows.StepWaiting {
		return
	}
	s.Deadline = r.deadline(&s.Step)
	switch {
	case s.Type == rows.StepReceive && r.receiveSignal(s), s.Type == rows.StepNextMessage && r.consumeMessage(s):
		r.save(s, rows.StepCompleted)
	case s.Type == rows.StepGather && s.Ended >= s.Children:
		r.gathered(s)
	case r.Time < s.Deadline:
	case s.Type == rows.StepGather:
		r.timeOutGather(s)
	case s.Type == rows.StepRun:
		r.save(s, rows.StepRetrying)
		r.number(s)
	default:
		r.save(s, rows.StepCompleted)
	}
}

// suspendAfter lets a release suspend the task, unless a step has ended that its handler has not seen.
func (r *Run) suspendAfter(seen int32) {
	if seen != r.state.Order || len(r.waits) == 0 {
		return
	}
	r.edit.WaitUntil = new(r.waits[0].Deadline)
	r.state.SuspendedBy = r.lease.Nonce
	r.state.Linger = 0
}

// suspendAt is for a worker of the first version, whose task waits only for the wait that it has begun last.
func (r *Run) suspendAt(s *entry) {
	own := rows.OpenWait{Number: s.Number, Type: s.Type, Deadline: s.Deadline}
	r.waits = []rows.OpenWait{own}
	r.state.WaitsListed = false
	r.edit.WaitUntil = new(s.Deadline)
}

// Resume takes back the suspension by a lease. Only the first call has an effect.
func (r *Run) Resume(nonce uint64, linger time.Duration) {
	if r.task.Gone || nonce == 0 || nonce != r.state.SuspendedBy {
		return
	}
	r.state.SuspendedBy = 0
	r.state.Linger = int64(linger)
	r.wake()
}
