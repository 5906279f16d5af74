package partition

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Tasks that a filter refuses can fill the window, or the room for due tasks. The filter then reads its own tasks ahead,
// into some room of its own. They are ready like any other, and become part of the window when that reaches them.
//
// For each priority of the backlog and each clock of the timer index, a filter knows the spans in which tasks of its kinds
// may be only in the store. At first that is everything. Reads take these spans away, and each task that is left to the
// store adds its position. So a filter looks at a row about once, however long the row stays.
//
// One read is under way at a time. It is a lookup (remove.go): it waits until all earlier changes are durable, and tasks
// that change in the meantime are read again.

const (
	// The lanes of a filter are the priorities, and from timerLanes on the clocks. A position in one of the latter has the
	// time of a timer as its pass.
	timerLanes = rows.MaxPriority + 1
	aheadLanes = timerLanes + 2
	// maxSpans bounds the spans of a lane. Beyond it, the closest ones are joined.
	maxSpans = 16
	// aheadShare is the part of the window's size that the filters have together in each lane.
	aheadShare = 8
)

type aheadLane struct {
	missing      spans
	tasks, bytes int // that are in memory because of it
}

// span includes both of its ends.
type span struct{ from, to rows.Position }

func wholeLane(lane uint8) span {
	return span{rows.Position{Priority: lane}, rows.Position{Priority: lane, Pass: math.MaxInt64, Seq: math.MaxUint64}}
}

func timerPosition(at int64, seq uint64) rows.Position {
	return rows.Position{Priority: timerLanes + uint8(rows.ClockOf(at)), Pass: uint64(at &^ rows.OwnTime), Seq: seq}
}

// timerAt is the reverse of timerPosition.
func timerAt(p rows.Position) int64 { return rows.Clocks[p.Priority-timerLanes] | int64(p.Pass) }

// spans are in order, and do not overlap.
type spans []span

func (s spans) with(add span) spans {
	i := 0
	for i < len(s) && s[i].to.Before(add.from) {
		i++
	}
	j := i
	for ; j < len(s) && !add.to.Before(s[j].from); j++ {
		if s[j].from.Before(add.from) {
			add.from = s[j].from
		}
		if add.to.Before(s[j].to) {
			add.to = s[j].to
		}
	}
	if s = slices.Replace(s, i, j, add); len(s) <= maxSpans {
		return s
	}
	closest := 1
	for i := 2; i < len(s); i++ {
		if s[i].from.Pass-s[i-1].to.Pass < s[closest].from.Pass-s[closest-1].to.Pass {
			closest = i
		}
	}
	s[closest-1].to = s[closest].to
	return slices.Delete(s, closest, closest+1)
}

// since removes what is before a position.
func (s spans) since(p rows.Position) spans {
	for len(s) > 0 && s[0].to.Before(p) {
		s = s[1:]
	}
	if len(s) > 0 && s[0].from.Before(p) {
		s[0].from = p
	}
	return s
}

// aheadRound is the read that is under way, or waits for a batch.
type aheadRound struct {
	filter  *kindFilter // nil: there is none
	read    readAhead
	look    uint64
	after   uint64 // the batch that must be durable first
	reading bool
}

// readAhead asks for the tasks of some kinds in the spans of one lane.
type readAhead struct {
	lane uint8
	selector
	spans        spans
	lows         [rows.MaxPriority + 1]uint64
	due          uint64 // for timers: the present, as a pass
	tasks, bytes int    // limits of the result
	rows, looked int    // limits of the rows that are read, and of their bytes
}

// aheadTasks answers readAhead.
type aheadTasks struct {
	tasks []aheadTask
	rest  spans // that it has not read
	full  bool  // it has ended at a limit
}

type aheadTask struct {
	at    rows.Position
	timer rows.Scheduled
	body  []byte
}

func (e aheadTasks) step(c *Partition) { c.gotAhead(e) }

func (r readAhead) Run(v rows.View, uid uint64) (Event, error) {
	out := aheadTasks{}
	for i, s := range r.spans {
		read := r.backlog
		if r.lane >= timerLanes {
			read = r.timers
		}
		next, err := read(v, uid, s, &out)
		if err != nil || next != nil {
			if next != nil {
				out.rest = append(spans{{*next, s.to}}, r.spans[i+1:]...)
			}
			return out, err
		}
	}
	return out, nil
}

// spent reports whether a limit is reached. None is before the first row, so each read makes progress.
func (r *readAhead) spent(out *aheadTasks) bool {
	out.full = r.tasks <= 0 || r.bytes <= 0 || r.rows <= 0 || r.looked <= 0
	return out.full
}

func (r *readAhead) consider(t aheadTask, out *aheadTasks) {
	r.rows, r.looked = r.rows-1, r.looked-len(t.body)
	if r.selects(t.body) {
		r.tasks, r.bytes = r.tasks-1, r.bytes-len(t.body)-taskOverhead
		t.body = slices.Clone(t.body)
		out.tasks = append(out.tasks, t)
	}
}

// backlog and timers read a span. If they stop before its end, they return where to continue.

func (r *readAhead) backlog(v rows.View, uid uint64, s span, out *aheadTasks) (next *rows.Position, err error) {
	err = rows.ScanBacklog(v, uid, s.from, &r.lows, func(p rows.Position, body []byte) bool {
		if s.to.Before(p) {
			return false
		}
		if r.spent(out) {
			next = new(p)
			return false
		}
		r.consider(aheadTask{at: p, body: body}, out)
		return true
	})
	return next, err
}

func (r *readAhead) timers(v rows.View, uid uint64, s span, out *aheadTasks) (next *rows.Position, err error) {
	if s.from.Pass > r.due {
		return &s.from, nil
	}
	var due []aheadTask
	var bad error
	from, to := rows.AppendTimerKey(nil, uid, timerAt(s.from), s.from.Seq), rows.AppendTimerKey(nil, uid, timerAt(s.to), s.to.Seq)
	err = v.Scan(rows.SpaceTimers, from, append(to, 0), false, func(key, value []byte) bool {
		t := aheadTask{at: timerPosition(int64(binary.BigEndian.Uint64(key[8:])), rows.LastSeq(key))}
		if t.at.Pass > r.due || len(due) >= r.rows {
			next, out.full = new(t.at), t.at.Pass <= r.due
			return false
		}
		bad = t.timer.Decode(value)
		due = append(due, t)
		return bad == nil
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, err
	}
	// Only its body has the kind of a task.
	body := func(v rows.View, i int) ([]byte, bool, error) {
		loc := due[i].timer.Loc
		return v.Get(loc.Space(), loc.AppendBodyKey(nil, uid, due[i].at.Seq))
	}
	v = rows.ReadAhead(v, len(due), func(v rows.View, i int) { _, _, _ = body(v, i) })
	full := out.full
	for i, t := range due {
		if r.spent(out) {
			return &due[i].at, nil
		}
		var ok bool
		if t.body, ok, err = body(v, i); err == nil && !ok {
			err = rows.Corrupt("waiting task without a body")
		} else if err == nil {
			_, err = rows.BodyID(t.body)
		}
		if err != nil {
			return nil, err
		}
		r.consider(t, out)
	}
	out.full = full
	return next, nil
}

// aheadRoom returns how many more tasks and bytes a filter may keep in a lane.
func (c *Partition) aheadRoom(l *aheadLane) (tasks, bytes int) {
	shares := aheadShare * len(c.ready.filters)
	return max(c.limits.WindowTasks/shares, 1) - l.tasks, max(c.limits.WindowBytes/shares, 1) - l.bytes
}

// nextAhead returns the first position that a filter has to read in a lane. ok is false if it needs no read there.
func (c *Partition) nextAhead(f *kindFilter, lane uint8) (p rows.Position, ok bool) {
	q, l := &c.ready, &f.lanes[lane]
	if lane < timerLanes {
		if c.m.Priorities[lane].Fresh == 0 {
			l.missing = nil
		} else if len(q.gaps) == 0 {
			l.missing = l.missing.since(c.win.readTo)
		}
		// A window that has room moves on by itself.
		ok = lane < f.found && (c.win.readTo == rows.EndPosition || !c.roomToRead())
	} else {
		// The due tasks of dropped filters belong to none, so there is a bound for all together.
		ok = !c.roomForDue() && q.dueCount() < 4*c.limits.WindowTasks+2*len(q.filters) && q.dueBytes < 4*c.limits.WindowBytes
	}
	if !ok || len(l.missing) == 0 || c.closing {
		return p, false
	}
	// Waiting until half of the room is free makes each read worth its while.
	tasks, bytes := c.aheadRoom(l)
	return l.missing[0].from, tasks > l.tasks && bytes > l.bytes
}

// untilDue returns how long it is until the timer at a position is due, in nanoseconds.
func (c *Partition) untilDue(p rows.Position) int64 {
	return int64(p.Pass) - c.timerTimes()[p.Priority-timerLanes]&^rows.OwnTime
}

func (c *Partition) wantsAhead(f *kindFilter, lane uint8) bool {
	p, ok := c.nextAhead(f, lane)
	return ok && (lane < timerLanes || c.untilDue(p) <= 0)
}

// aheadWake returns when a timer comes due that only a filter would notice.
func (c *Partition) aheadWake() int64 {
	w := int64(rows.Never)
	for f := range c.ready.eachFilter {
		for lane := uint8(timerLanes); lane < aheadLanes; lane++ {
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
	if f == nil || f.dropped || f.caughtUp >= p.readAheadLimit || c.queue.Paused {
		return false
	}
	for lane := uint8(1); lane < aheadLanes; lane++ {
		if c.wantsAhead(f, lane) {
			return true
		}
	}
	return c.searching.filter == f
}

// planAhead begins a round if a filter needs one, and asks for its read. Filters and lanes take turns.
func (c *Partition) planAhead() {
	for i, n := 0, len(c.ready.filters)*aheadLanes; i < n && c.searching.filter == nil; i++ {
		c.aheadTurn = (c.aheadTurn + 1) % n
		if f, lane := c.ready.filters[c.aheadTurn/aheadLanes], uint8(c.aheadTurn%aheadLanes); f != nil && c.wantsAhead(f, lane) {
			c.beginAhead(f, lane)
		}
	}
	// The batch may have stayed empty, and then it never becomes durable.
	if a := &c.searching; a.filter != nil && !a.reading && c.turn().Readable(a.after) {
		a.reading = true
		c.reads = append(c.reads, a.read)
	}
}

func (c *Partition) beginAhead(f *kindFilter, lane uint8) {
	l := &f.lanes[lane]
	r := readAhead{lane: lane, selector: f.selector, spans: l.missing, rows: 4 * c.limits.WindowTasks, looked: c.limits.WindowBytes}
	r.tasks, r.bytes = c.aheadRoom(l)
	if lane >= timerLanes {
		// Each row costs a lookup of its body.
		r.rows, r.due = max(c.limits.WindowTasks/4, 1), uint64(c.timerTimes()[lane-timerLanes]&^rows.OwnTime)
	}
	for i := range c.m.Priorities {
		r.lows[i] = c.m.Priorities[i].Low
	}
	l.missing = nil
	c.searching = aheadRound{filter: f, read: r, look: c.newLookup(), after: c.batches}
}

func (c *Partition) gotAhead(r aheadTasks) {
	if !c.ended() {
		return
	}
	a := c.searching
	if f := a.filter; !f.dropped {
		l := &f.lanes[a.read.lane]
		for _, s := range r.rest {
			l.missing = l.missing.with(s)
		}
		for i := range r.tasks {
			if t := &r.tasks[i]; !c.takeAhead(f, t, a.look) {
				l.missing = l.missing.with(span{t.at, t.at})
			}
		}
		if !r.full {
			f.caughtUp++
		}
	}
	c.searching = aheadRound{}
	c.endLookup()
}

// takeAhead makes a task ready that a filter has read, unless it is already. It reports whether the read was current.
func (c *Partition) takeAhead(f *kindFilter, found *aheadTask, look uint64) bool {
	seq, timer := found.at.Seq, found.at.Priority >= timerLanes
	_, key, _ := rows.BodyShare(found.body)
	switch {
	case timer && c.ready.due[seq] != nil, !timer && c.ready.findFresh(found.at, string(key)) != nil, c.leases.bySeq[seq] != nil:
	case c.changedSince(look, seq):
		return false
	case timer:
		at := timerAt(found.at)
		c.unschedule(at, seq)
		c.cameDue(&timers.Timer{At: at, Seq: seq, Scheduled: found.timer}, found.body, f)
	default:
		loc := rows.Location{Priority: found.at.Priority, Pass: found.at.Pass}
		c.ready.pushAhead(&task{seq: seq, loc: loc, readyAt: rows.BodyAddedAt(found.body), body: found.body}, f)
	}
	return true
}

// missedFresh tells the filters of a fresh task that is not in the window. One that has read all of its earlier tasks keeps
// it if there is room, so that its polls need not wait for a read.
func (c *Partition) missedFresh(t *task) {
	p := t.position()
	for f := range c.ready.eachFilter {
		l := &f.lanes[p.Priority]
		behind := len(l.missing) > 0 && !p.Before(l.missing[0].from) || c.searching.filter == f && c.searching.read.lane == p.Priority
		if tasks, bytes := c.aheadRoom(l); !behind && tasks > 0 && bytes > 0 && f.selects(t.body) {
			c.ready.pushAhead(t, f)
			return
		}
	}
	for f := range c.ready.eachFilter {
		l := &f.lanes[p.Priority]
		if f.selects(t.body) {
			l.missing = l.missing.with(span{p, p})
		}
	}
}

// missedAt tells the filters of a row whose kind they do not know.
func (c *Partition) missedAt(p rows.Position) {
	for f := range c.ready.eachFilter {
		l := &f.lanes[p.Priority]
		l.missing = l.missing.with(span{p, p})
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
		lane = timerPosition(t.dueAt, t.seq).Priority
	} else {
		q.ahead, q.aheadBytes = q.ahead+n, q.aheadBytes+n*t.size()
	}
	l := &q.filters[t.ahead-1].lanes[lane]
	l.tasks, l.bytes = l.tasks+n, l.bytes+n*t.size()
}
