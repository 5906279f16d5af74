package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/readahead"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Tasks that a filter refuses can fill the window, or the room for due tasks. The filter then reads its own tasks ahead,
// into some room of its own. They are ready like any other, and become part of the window when that reaches them.
// Package readahead knows what is left to read.
//
// One read is under way at a time. It is a lookup (remove.go): it waits until all earlier changes are durable, and tasks
// that change in the meantime are read again.

// aheadShare is the part of the window's size that the filters have together in each lane.
const aheadShare = 8

// aheadRounds is the state of these reads.
type aheadRounds struct {
	turn int // the filter and the lane that had the last one

	filter  *kindFilter // of the read that is under way, or waits for a batch; nil if there is none
	read    readahead.Read
	look    uint64
	after   uint64 // the batch that must be durable first
	reading bool
}

type (
	readAhead  struct{ readahead.Read }
	aheadTasks struct{ readahead.Found }
)

func (r readAhead) Run(v rows.View, uid uint64) (Event, error) {
	found, err := r.Read.Run(v, uid)
	return aheadTasks{found}, err
}

func (e aheadTasks) step(c *Partition) {
	if !c.ended() {
		return
	}
	a := &c.searching
	if f := a.filter; !f.dropped {
		f.ahead.Got(e.Found, func(t *readahead.Task) bool { return c.takeAhead(f, t, a.look) })
	}
	*a = aheadRounds{turn: a.turn}
	c.lookups.End()
}

// filterShare returns how much each filter may keep in a lane.
func (q *readyQueue) filterShare() readahead.Size {
	shares := aheadShare * len(q.filters)
	return readahead.Size{Tasks: max(q.window.Tasks/shares, 1), Bytes: max(q.window.Bytes/shares, 1)}
}

// nextAhead returns the first position that a filter has to read in a lane. ok is false if it needs no read there.
func (c *Partition) nextAhead(f *kindFilter, lane uint8) (p rows.Position, ok bool) {
	q := &c.ready
	if lane < readahead.TimerLanes {
		if c.m.Priorities[lane].Fresh == 0 {
			f.ahead.SkipAll(lane)
		} else if len(q.gaps) == 0 {
			f.ahead.SkipTo(lane, c.win.readTo)
		}
		// A window that has room moves on by itself.
		ok = lane < f.found && (c.win.readTo == rows.EndPosition || !c.roomToRead())
	} else {
		// The due tasks of dropped filters belong to none, so there is a bound for all together.
		ok = !c.roomForDue() && q.dueCount() < 4*c.limits.WindowTasks+2*len(q.filters) && q.dueBytes < 4*c.limits.WindowBytes
	}
	if !ok || c.closing {
		return p, false
	}
	return f.ahead.Next(lane, q.filterShare())
}

// untilDue returns how long it is until the timer at a position is due, in nanoseconds.
func (c *Partition) untilDue(p rows.Position) int64 {
	return int64(p.Pass) - c.timerTimes()[p.Priority-readahead.TimerLanes]&^rows.OwnTime
}

func (c *Partition) wantsAhead(f *kindFilter, lane uint8) bool {
	p, ok := c.nextAhead(f, lane)
	return ok && (lane < readahead.TimerLanes || c.untilDue(p) <= 0)
}

// aheadWake returns when a timer comes due that only a filter would notice.
func (c *Partition) aheadWake() int64 {
	w := int64(rows.Never)
	for f := range c.ready.eachFilter {
		for lane := uint8(readahead.TimerLanes); lane < readahead.Lanes; lane++ {
			if p, ok := c.nextAhead(f, lane); ok && c.untilDue(p) > 0 {
				w = min(w, max(c.untilDue(p), minSleep), int64(maxSleep))
			}
		}
	}
	return w
}

// readsAheadFor reports whether a task for a poll may be about to be read. Reads never end while tasks keep coming, so
// the poll waits only for a number of those that get to the end of their lanes.
func (c *Partition) readsAheadFor(p *Poll) bool {
	f := p.filter
	if f == nil || f.dropped || f.ahead.CaughtUp() >= p.readAheadLimit || c.queue.Paused {
		return false
	}
	for lane := uint8(1); lane < readahead.Lanes; lane++ {
		if c.wantsAhead(f, lane) {
			return true
		}
	}
	return f.ahead.Reading()
}

// planAhead begins a round if a filter needs one, and asks for its read. Filters and lanes take turns.
func (c *Partition) planAhead() {
	for i, n := 0, len(c.ready.filters)*readahead.Lanes; i < n && c.searching.filter == nil; i++ {
		c.searching.turn = (c.searching.turn + 1) % n
		if f, lane := c.ready.filters[c.searching.turn/readahead.Lanes], uint8(c.searching.turn%readahead.Lanes); f != nil && c.wantsAhead(f, lane) {
			c.beginAhead(f, lane)
		}
	}
	if a := &c.searching; a.filter != nil && !a.reading && c.turn().Readable(a.after) {
		a.reading = true
		c.reads = append(c.reads, readAhead{a.read})
	}
}

func (c *Partition) beginAhead(f *kindFilter, lane uint8) {
	look := readahead.Size{Tasks: 4 * c.limits.WindowTasks, Bytes: c.limits.WindowBytes}
	q := readahead.Query{Selects: f.selector.selects, Look: look, Overhead: taskOverhead}
	if lane >= readahead.TimerLanes {
		// Each row costs a lookup of its body.
		q.Look.Tasks = max(c.limits.WindowTasks/4, 1)
		q.Due = uint64(c.timerTimes()[lane-readahead.TimerLanes] &^ rows.OwnTime)
	}
	for i := range c.m.Priorities {
		q.Lows[i] = c.m.Priorities[i].Low
	}
	read := f.ahead.Begin(lane, c.ready.filterShare(), q)
	c.searching = aheadRounds{turn: c.searching.turn, filter: f, read: read, look: c.lookups.Begin(), after: c.batches}
}

// takeAhead makes a task ready that a filter has read, unless it is already. It reports whether the read was current.
func (c *Partition) takeAhead(f *kindFilter, found *readahead.Task, look uint64) bool {
	seq, timer := found.At.Seq, found.At.Priority >= readahead.TimerLanes
	_, key, _ := rows.BodyShare(found.Body)
	switch {
	case timer && c.ready.due[seq] != nil, !timer && c.ready.findFresh(found.At, string(key)) != nil, c.leases.bySeq[seq] != nil:
	case c.lookups.ChangedSince(look, seq):
		return false
	case timer:
		at := readahead.TimerAt(found.At)
		c.unschedule(at, seq)
		c.cameDue(&timers.Timer{At: at, Seq: seq, Scheduled: found.Timer}, found.Body, f)
	default:
		loc := rows.Location{Priority: found.At.Priority, Pass: found.At.Pass}
		c.ready.pushAhead(&task{seq: seq, loc: loc, readyAt: rows.BodyAddedAt(found.Body), body: found.Body}, f)
	}
	return true
}

// missedFresh tells the filters of a fresh task that is not in the window. One that has read all of its earlier tasks keeps
// it if there is room, so that its polls need not wait for a read.
func (q *readyQueue) missedFresh(t *task) {
	p := t.position()
	for f := range q.eachFilter {
		if f.ahead.CanKeep(p, q.filterShare()) && f.selects(t.body) {
			q.pushAhead(t, f)
			return
		}
	}
	for f := range q.eachFilter {
		if f.selects(t.body) {
			f.ahead.Missed(p)
		}
	}
}

// missedAt tells the filters of a row whose kind they do not know.
func (q *readyQueue) missedAt(p rows.Position) {
	for f := range q.eachFilter {
		f.ahead.Missed(p)
	}
}

// pushAhead adds a fresh task that is outside the window.
func (q *readyQueue) pushAhead(t *task, f *kindFilter) {
	_, key, weight := rows.BodyShare(t.body)
	k := q.share(t, t.loc.Priority, key, weight)
	t.ahead = f.slot + 1
	k.insert(t)
	q.countAhead(t, 1)
	q.tellFilters(t)
	q.refresh(k)
}

// dropAhead is the reverse.
func (q *readyQueue) dropAhead(t *task) {
	t.queue.remove(t)
	q.countAhead(t, -1)
	t.ahead = 0
	q.refresh(t.queue)
}

// countAhead counts a task that a filter has brought into memory (n is 1), or that leaves it again (n is -1).
func (q *readyQueue) countAhead(t *task, n int) {
	lane := t.loc.Priority
	if t.dueAt != 0 {
		lane = readahead.TimerPosition(t.dueAt, t.seq).Priority
	} else {
		q.ahead, q.aheadBytes = q.ahead+n, q.aheadBytes+n*t.size()
	}
	q.filters[t.ahead-1].ahead.Count(lane, n, t.size())
}
