package ready

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/lookups"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/readahead"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Tasks that a filter refuses can fill the window, or the room for due tasks. The filter then reads its own tasks ahead,
// into some room of its own. They are ready like any other, and become part of the window when that reaches them.
// Package readahead knows what is left to read.
//
// One read is under way at a time. It is a lookup (package lookups): it waits until all earlier changes are durable, and tasks
// that change in the meantime are read again.

// aheadShare is the part of the window's size that the filters have together in each lane.
const aheadShare = 8

// aheadRounds is the state of these reads.
type aheadRounds struct {
	turn int // the filter and the lane that had the last one

	filter  *filter // of the read that is under way, or waits for a batch; nil if there is none
	read    readahead.Read
	look    uint64
	after   uint64 // the batch that must be durable first
	reading bool
}

// Surroundings is what reading ahead has to know of the rest of the partition.
type Surroundings struct {
	turn.State
	// Times is the present on the clocks of timers.
	Times timers.Times
	// RoomForDue says that the timers go on making due tasks ready by themselves.
	RoomForDue bool
}

// untilDue returns how long it is until the timer at a position is due, in nanoseconds.
func (s *Surroundings) untilDue(p rows.Position) int64 {
	return int64(p.Pass) - s.Times[p.Priority-readahead.TimerLanes]&^rows.OwnTime
}

// filterShare returns how much each filter may keep in a lane.
func (q *Queue) filterShare() readahead.Size {
	shares := aheadShare * len(q.filters)
	return readahead.Size{Tasks: max(q.limits.WindowTasks/shares, 1), Bytes: max(q.limits.WindowBytes/shares, 1)}
}

// nextAhead returns the first position that a filter has to read in a lane. ok is false if it needs no read there.
func (q *Queue) nextAhead(f *filter, lane uint8, s *Surroundings) (p rows.Position, ok bool) {
	if lane < readahead.TimerLanes {
		if q.meta.Priorities[lane].Fresh == 0 {
			f.ahead.SkipAll(lane)
		} else if len(q.gaps) == 0 {
			f.ahead.SkipTo(lane, q.win.readTo)
		}
		// A window that has room moves on by itself.
		ok = lane < f.found && (q.win.readTo == rows.EndPosition || !q.roomToRead())
	} else {
		// The due tasks of dropped filters belong to none, so there is a bound for all together.
		ok = !s.RoomForDue && q.DueCount() < 4*q.limits.WindowTasks+2*len(q.filters) && q.dueBytes < 4*q.limits.WindowBytes
	}
	if !ok || s.Closing {
		return p, false
	}
	return f.ahead.Next(lane, q.filterShare())
}

func (q *Queue) wantsAhead(f *filter, lane uint8, s *Surroundings) bool {
	p, ok := q.nextAhead(f, lane, s)
	return ok && (lane < readahead.TimerLanes || s.untilDue(p) <= 0)
}

// UntilAhead returns in how many nanoseconds a timer comes due that only a filter would notice, or rows.Never.
func (q *Queue) UntilAhead(s *Surroundings) int64 {
	w := int64(rows.Never)
	for f := range q.eachFilter {
		for lane := uint8(readahead.TimerLanes); lane < readahead.Lanes; lane++ {
			if p, ok := q.nextAhead(f, lane, s); ok && s.untilDue(p) > 0 {
				w = min(w, s.untilDue(p))
			}
		}
	}
	return w
}

// ReadsAheadFor reports whether a task for a poll may be about to be read. Reads never end while tasks keep coming, so
// the poll waits only for a number of those that get to the end of their lanes.
func (q *Queue) ReadsAheadFor(p *Selection, s *Surroundings) bool {
	f := p.filter
	if f == nil || f.dropped || f.ahead.CaughtUp() >= p.readAheadLimit {
		return false
	}
	for lane := uint8(1); lane < readahead.Lanes; lane++ {
		if q.wantsAhead(f, lane, s) {
			return true
		}
	}
	return f.ahead.Reading()
}

// PlanAhead begins a round if a filter needs one, and returns its read once that may run. Filters and lanes take turns.
func (q *Queue) PlanAhead(s *Surroundings, changes *lookups.Table) (_ readahead.Read, ok bool) {
	a := &q.searching
	for i, n := 0, len(q.filters)*readahead.Lanes; i < n && a.filter == nil; i++ {
		a.turn = (a.turn + 1) % n
		f := q.filters[a.turn/readahead.Lanes]
		lane := uint8(a.turn % readahead.Lanes)
		if f != nil && q.wantsAhead(f, lane, s) {
			read := q.beginAhead(f, lane, s)
			*a = aheadRounds{turn: a.turn, filter: f, read: read, look: changes.Begin(), after: s.Newest}
		}
	}
	if a.filter == nil || a.reading || !s.Readable(a.after) {
		return readahead.Read{}, false
	}
	a.reading = true
	return a.read, true
}

// InAheadRound reports whether a filter waits for a read.
func (q *Queue) InAheadRound() bool { return q.searching.filter != nil }

func (q *Queue) beginAhead(f *filter, lane uint8, s *Surroundings) readahead.Read {
	look := readahead.Size{Tasks: 4 * q.limits.WindowTasks, Bytes: q.limits.WindowBytes}
	query := readahead.Query{Selects: f.selector.selects, Look: look, Overhead: taskOverhead}
	if lane >= readahead.TimerLanes {
		// Each row costs a lookup of its body.
		query.Look.Tasks = max(q.limits.WindowTasks/4, 1)
		query.Due = uint64(s.Times[lane-readahead.TimerLanes] &^ rows.OwnTime)
	}
	for i := range q.meta.Priorities {
		query.Lows[i] = q.meta.Priorities[i].Low
	}
	return f.ahead.Begin(lane, q.filterShare(), query)
}

// GotAhead takes the result of that read. Fresh tasks become ready unless they are leased. Those that came due go to cameDue,
// because they may have to wait for their keys. drift is as for CameDue.
func (q *Queue) GotAhead(found readahead.Found, changes *lookups.Table, drift int64, leased func(seq uint64) bool, cameDue func(*Task)) {
	a := &q.searching
	f := a.filter
	// It reports whether the read was current.
	take := func(found *readahead.Task) bool {
		seq := found.At.Seq
		switch {
		case q.has(found) || leased(seq):
		case changes.ChangedSince(a.look, seq):
			return false
		case found.At.Priority >= readahead.TimerLanes:
			t := CameDue(&timers.Timer{At: readahead.TimerAt(found.At), Seq: seq, Scheduled: found.Timer}, found.Body, drift)
			t.ahead = f.slot + 1
			cameDue(t)
		default:
			loc := rows.Location{Priority: found.At.Priority, Pass: found.At.Pass}
			q.pushAhead(&Task{Seq: seq, Loc: loc, ReadyAt: rows.BodyAddedAt(found.Body), Body: found.Body}, f)
		}
		return true
	}
	if !f.dropped {
		f.ahead.Got(found, take)
	}
	*a = aheadRounds{turn: a.turn}
	changes.End()
}

// has reports whether a task that was read ahead is here already.
func (q *Queue) has(found *readahead.Task) bool {
	if found.At.Priority >= readahead.TimerLanes {
		return q.due[found.At.Seq] != nil
	}
	_, key, _ := rows.BodyShare(found.Body)
	return q.findFresh(found.At, string(key)) != nil
}

// missedFresh tells the filters of a fresh task that is not in the window. One that has read all of its earlier tasks keeps
// it if there is room, so that its polls need not wait for a read.
func (q *Queue) missedFresh(t *Task) {
	p := t.position()
	for f := range q.eachFilter {
		if f.ahead.CanKeep(p, q.filterShare()) && f.selects(t.Body) {
			q.pushAhead(t, f)
			return
		}
	}
	for f := range q.eachFilter {
		if f.selects(t.Body) {
			f.ahead.Missed(p)
		}
	}
}

// MissedTimer tells the filters of a scheduled task whose kind they do not know.
func (q *Queue) MissedTimer(at int64, seq uint64) { q.MissedAt(readahead.TimerPosition(at, seq)) }

// MissedAt tells the filters of a row whose kind they do not know.
func (q *Queue) MissedAt(p rows.Position) {
	for f := range q.eachFilter {
		f.ahead.Missed(p)
	}
}

// pushAhead adds a fresh task that is outside the window.
func (q *Queue) pushAhead(t *Task, f *filter) {
	_, key, weight := rows.BodyShare(t.Body)
	k := q.share(t, t.Loc.Priority, key, weight)
	t.ahead = f.slot + 1
	k.insert(t)
	q.countAhead(t, 1)
	q.tellFilters(t)
	q.refresh(k)
}

// dropAhead is the reverse.
func (q *Queue) dropAhead(t *Task) {
	t.queue.remove(t)
	q.countAhead(t, -1)
	t.ahead = 0
	q.refresh(t.queue)
}

// countAhead counts a task that a filter has brought into memory (n is 1), or that leaves it again (n is -1).
func (q *Queue) countAhead(t *Task, n int) {
	lane := t.Loc.Priority
	if t.DueAt != 0 {
		lane = readahead.TimerPosition(t.DueAt, t.Seq).Priority
	} else {
		q.ahead, q.aheadBytes = q.ahead+n, q.aheadBytes+n*t.Size()
	}
	q.filters[t.ahead-1].ahead.Count(lane, n, t.Size())
}
