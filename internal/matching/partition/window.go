package partition

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The window has the fresh tasks that are handed out next. All later ones are only in the store.
//
// In the order of positions, every fresh task before readTo is in memory, with one exception: of a key with a rate
// limit, only as many tasks are as it may use soon. From the key's gap on, its tasks are only in the store as well.
// Polls that take only some kinds may have had further tasks read ahead; see kinds_ahead.go.
//
// A read of the store sees only what was durable when it began. So a task that is not in the window is kept in the
// overlay until it is durable and no earlier read is under way, and the result of every read is completed from there.
// Conversely, a read may return tasks that have left the backlog since; Partition.removedFresh and the leases show
// which.

// overlayTask is a fresh task outside the window that a read may miss.
type overlayTask struct {
	loc     rows.Location
	seq     uint64
	batch   uint64 // the batch that adds it
	readyAt int64
	body    []byte
}

// window says which fresh tasks are in memory. The tasks themselves are in the readyQueue.
type window struct {
	readTo rows.Position // EndPosition: the whole backlog is in memory
	// epoch changes when readTo goes back. A read that began before that is void: it does not cover what was left to
	// the store since.
	epoch uint64
	// readAfter is a batch that must be durable before the next read. It is set when readTo or a gap goes back, so that
	// a read does not return tasks that were handed out from memory before, and whose leases or deletions are still
	// under way.
	readAfter uint64
	reading   bool
	byGaps    bool // the last read was for keys with gaps
	overlay   []overlayTask
}

// keepFresh puts a fresh task that was added or read into the window, if it belongs there. Otherwise it is left to the
// store.
func (c *Partition) keepFresh(t *task, key []byte, weight float32) {
	w, q := &c.win, &c.ready
	p := t.position()
	if q.ahead > 0 {
		if twin := q.findFresh(p, string(key)); twin != nil {
			q.dropAhead(twin)
		}
	}
	// Memory must have everything before readTo and nothing behind it, or a later task could be handed out before an
	// earlier one. So this is the first question.
	if !p.Before(w.readTo) {
		c.leaveToStore(t)
		return
	}
	// A full window takes a task only if others are behind it, which can leave in its place. Otherwise the window ends
	// here from now on. This comes before the limits of the key: a task that the window has no room for must not cost
	// the key a place.
	full := q.fresh >= c.limits.WindowTasks || q.bytes >= c.limits.WindowBytes
	if full && q.last.Before(p) {
		c.readBack(p)
		c.leaveToStore(t)
		return
	}
	k := q.share(t, t.loc.Priority, key, weight)
	// Behind the gap, earlier tasks of the key are only in the store, and this one must not overtake them.
	if k.hasGap && !p.Before(k.gap) {
		c.leaveToStore(t)
		return
	}
	q.pushFresh(t)
	if q.bucketOf(k) != nil && k.fresh > q.room(k) {
		for n := k.fresh - q.room(k); n > 0; n-- {
			last := k.lastOf()
			q.setGap(k, last.position())
			c.win.readAfter = c.batches
			q.dropTail(last)
			c.leaveToStore(last)
		}
	}
	c.trimWindow()
}

// trimWindow evicts tasks if the window has grown too large.
func (c *Partition) trimWindow() {
	// An eviction sorts all tasks in memory. The slack lets it remove many at a time.
	q, slack := &c.ready, c.limits.WindowTasks/8
	if q.fresh > c.limits.WindowTasks+slack || q.bytes > c.limits.WindowBytes+c.limits.WindowBytes/8 {
		c.evict()
	}
}

// leaveToStore keeps a task out of the window.
func (c *Partition) leaveToStore(t *task) {
	// Every read that begins from now on finds a durable task. A read under way may not bring it, but then readTo or
	// the gap of its key is before the task, and another read will follow.
	if t.batch > c.durable {
		c.win.overlay = append(c.win.overlay, overlayTask{t.loc, t.seq, t.batch, t.readyAt, t.body})
	}
	c.ready.missedFresh(t)
}

// evict makes room by leaving the last tasks to the store.
func (c *Partition) evict() {
	for _, t := range c.ready.evict(c.limits.WindowTasks, c.limits.WindowBytes) {
		if p := t.position(); p.Before(c.win.readTo) {
			c.readBack(p)
		}
		c.leaveToStore(t)
	}
}

// readBack moves readTo to an earlier position.
func (c *Partition) readBack(p rows.Position) {
	w := &c.win
	w.readTo, w.readAfter = p, c.batches
	w.epoch++
	// Reading on from readTo finds the tasks of all keys, so a gap behind it has no meaning any more.
	for k := range c.ready.gaps {
		if !k.gap.Before(p) {
			c.ready.noGap(k)
		}
	}
}

// trimOverlay forgets the tasks that every read from now on finds.
func (c *Partition) trimOverlay() {
	// A read under way may have begun before they were durable.
	if !c.win.reading && len(c.win.overlay) > 0 {
		c.win.overlay = slices.DeleteFunc(c.win.overlay, func(t overlayTask) bool { return t.batch <= c.durable })
	}
}

// roomToRead reports whether the window is empty enough to read more of the backlog. Below half, a read brings many
// tasks at a time, and there are still enough to hand out while it is under way.
func (c *Partition) roomToRead() bool {
	return c.ready.fresh < (c.limits.WindowTasks+1)/2 && c.ready.bytes < c.limits.WindowBytes/2
}

// freshComing reports whether fresh tasks that may go next are on their way from the store, or will be soon.
func (c *Partition) freshComing() bool {
	return c.win.reading || c.win.readTo != rows.EndPosition && c.roomToRead() || len(c.ready.wantsRefill) > 0
}

// readFresh asks for the fresh tasks from a position on.
type readFresh struct {
	from         rows.Position
	lows         [rows.MaxPriority + 1]uint64 // see rows.ScanBacklog
	tasks, bytes int                          // limits
	epoch        uint64
}

// readGaps asks for tasks of some keys with gaps, between two positions. All keys are of the priority of from.
type readGaps struct {
	from, to    rows.Position
	keys        map[string]wanted
	rows, bytes int // limits
	epoch       uint64
}

// wanted says that n tasks of a key are wanted from a position on.
type wanted struct {
	from rows.Position
	n    int
}

// freshTasks answers readFresh and readGaps.
type freshTasks struct {
	tasks []*task
	to    rows.Position // everything before this was read; EndPosition if everything that was asked for was
	from  rows.Position // as asked for, like epoch
	epoch uint64
	// For readGaps: keys is as asked for, and next has the next position of each key of which there are more tasks than
	// it wanted.
	keys map[string]wanted
	next map[string]rows.Position
}

func (e freshTasks) step(c *Partition) { c.gotFresh(e) }

// planFresh asks for a read of fresh tasks if there is room for them.
func (c *Partition) planFresh() {
	w := &c.win
	if w.reading || !c.turn().Readable(w.readAfter) {
		return
	}
	forward := w.readTo != rows.EndPosition && c.roomToRead()
	// If both kinds of reads are wanted, they take turns. Otherwise keys with a high limit could keep the window from
	// moving on, or a long backlog keep them waiting.
	switch {
	case forward && (len(c.ready.wantsRefill) == 0 || w.byGaps):
		w.byGaps = false
		c.readOn()
	case len(c.ready.wantsRefill) > 0:
		w.byGaps = true
		c.readInGaps()
	}
}

// readOn reads the backlog from the end of the window on.
func (c *Partition) readOn() {
	r := readFresh{from: c.win.readTo, epoch: c.win.epoch,
		tasks: c.limits.WindowTasks - c.ready.fresh, bytes: c.limits.WindowBytes - c.ready.bytes}
	for i := range c.m.Priorities {
		r.lows[i] = c.m.Priorities[i].Low
	}
	c.win.reading = true
	c.reads = append(c.reads, r)
}

// readInGaps reads for the keys that want more tasks. One scan serves all keys of a priority, and the highest priority
// that has some comes first.
func (c *Partition) readInGaps() {
	priority := uint8(rows.MaxPriority)
	for k := range c.ready.wantsRefill {
		priority = min(priority, k.priority)
	}
	// What is behind readTo is left to readOn.
	r := readGaps{from: c.win.readTo, to: c.win.readTo, keys: map[string]wanted{},
		rows: 4 * c.limits.WindowTasks, bytes: c.limits.WindowBytes, epoch: c.win.epoch}
	if r.to.Priority > priority {
		r.to = rows.Position{Priority: priority + 1}
	}
	for k := range c.ready.wantsRefill {
		if k.priority != priority {
			continue
		}
		r.keys[k.key] = wanted{k.gap, min(c.ready.room(k), gapRoom) - k.fresh}
		if k.gap.Before(r.from) {
			r.from = k.gap
		}
	}
	c.win.reading = true
	c.reads = append(c.reads, r)
}

// gotFresh takes the result of a read.
func (c *Partition) gotFresh(r freshTasks) {
	if !c.ended() {
		return
	}
	c.win.reading = false
	switch {
	case r.epoch != c.win.epoch:
		// readTo went back during the read. Tasks were left to the store that the read was not asked for, so it cannot
		// move readTo. The next one starts from there.
	case r.keys != nil:
		c.gotGaps(r)
	default:
		// First the window must cover the positions of the tasks, then keepFresh accepts them.
		c.win.readTo = r.to
		c.takeRead(r, func(p rows.Position, _ string) bool { return !p.Before(r.from) && p.Before(r.to) })
	}
	c.trimOverlay()
	c.trimHidden()
}

// gotGaps takes the result of a read for keys with gaps.
func (c *Partition) gotGaps(r freshTasks) {
	lane := &c.ready.lanes[r.from.Priority]
	for key, want := range r.keys {
		k := lane.plain
		if key != "" {
			k = lane.keys[key]
		}
		// If the gap has moved since, the tasks found do not continue those in memory.
		if k == nil || !k.hasGap || k.gap != want.from {
			delete(r.keys, key)
			continue
		}
		next, more := r.next[key]
		switch {
		case more:
			c.ready.setGap(k, next)
		case r.to == rows.EndPosition:
			// The read got to the end of the window and found no more of this key.
			c.ready.noGap(k)
		case k.gap.Before(r.to):
			// The read reached its limit before it had enough for this key.
			c.ready.setGap(k, r.to)
		}
	}
	c.takeRead(r, func(p rows.Position, key string) bool {
		want, ok := r.keys[key]
		if !ok || p.Priority != r.from.Priority || p.Before(want.from) {
			return false
		}
		next, more := r.next[key]
		return !(more && !p.Before(next)) && p.Before(r.to)
	})
}

// takeRead puts the tasks of a read into the window, and with them those that it has missed. within reports whether the
// read should have found a task at a position.
func (c *Partition) takeRead(r freshTasks, within func(p rows.Position, key string) bool) {
	var seen map[uint64]struct{}
	if len(c.win.overlay) > 0 {
		seen = make(map[uint64]struct{}, len(r.tasks))
	}
	for _, t := range r.tasks {
		// The body stays in the backlog while the task is leased for the first time. And if it was leased or removed by
		// a batch that was not durable when the read began, the read has not seen that.
		if c.leftBacklog(t.seq, t.loc) {
			continue
		}
		// A task that is skipped is not seen: the overlay may have it with another priority.
		if seen != nil {
			seen[t.seq] = struct{}{}
		}
		_, key, weight := rows.BodyShare(t.body)
		if r.keys != nil && !within(t.position(), string(key)) {
			continue
		}
		t.readyAt, t.body = rows.BodyAddedAt(t.body), c.replaced.current(t.seq, t.body)
		c.passes.note(c.base(t.loc.Priority), t.loc, key)
		c.keepFresh(t, key, weight)
	}
	// The read has missed tasks whose batches were not durable when it began. They leave the overlay before any of them
	// goes into the window, because keepFresh may put tasks back there.
	var missed []overlayTask
	c.win.overlay = slices.DeleteFunc(c.win.overlay, func(t overlayTask) bool {
		p := t.loc.Position(t.seq)
		_, key, _ := rows.BodyShare(t.body)
		if !within(p, string(key)) {
			return false
		}
		if _, dup := seen[t.seq]; !dup {
			missed = append(missed, t)
		}
		return true
	})
	for _, t := range missed {
		if c.leftBacklog(t.seq, t.loc) {
			continue
		}
		_, key, weight := rows.BodyShare(t.body)
		c.keepFresh(&task{seq: t.seq, loc: t.loc, batch: t.batch, readyAt: t.readyAt, body: c.replaced.current(t.seq, t.body)}, key, weight)
	}
}
