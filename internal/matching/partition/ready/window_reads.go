package ready

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Read is a read of the backlog.
type Read interface {
	// Run changes nothing, and returns only new memory.
	Run(v rows.View, uid uint64) (Found, error)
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

// Found answers readFresh and readGaps.
type Found struct {
	tasks []*Task
	to    rows.Position // everything before this was read; EndPosition if everything that was asked for was
	from  rows.Position // as asked for, like epoch
	epoch uint64
	// For readGaps: keys is as asked for, and next has the next position of each key of which there are more tasks than
	// it wanted.
	keys map[string]wanted
	next map[string]rows.Position
}

// Reading reports whether a read of the backlog is under way.
func (q *Queue) Reading() bool { return q.win.reading }

// Unread reports whether nothing is known of the backlog yet.
func (q *Queue) Unread() bool { return q.win.readTo == rows.Position{} }

// MayRead reports whether a read may cover a position. Those in the window are read again only for keys with gaps.
func (q *Queue) MayRead(p rows.Position) bool { return len(q.gaps) > 0 || !p.Before(q.win.readTo) }

// roomToRead reports whether the window is empty enough to read more of the backlog. Below half, a read brings many
// tasks at a time, and there are still enough to hand out while it is under way.
func (q *Queue) roomToRead() bool {
	return q.fresh < (q.limits.WindowTasks+1)/2 && q.bytes < q.limits.WindowBytes/2
}

// FreshComing reports whether fresh tasks that may go next are on their way from the store, or will be soon.
func (q *Queue) FreshComing() bool {
	return q.win.reading || q.win.readTo != rows.EndPosition && q.roomToRead() || len(q.wantsRefill) > 0
}

// PlanRead returns a read of fresh tasks if there is room for them.
func (q *Queue) PlanRead(now turn.State) (_ Read, ok bool) {
	w := &q.win
	if w.reading || !now.Readable(w.readAfter) {
		return nil, false
	}
	forward := w.readTo != rows.EndPosition && q.roomToRead()
	// If both kinds of reads are wanted, they take turns. Otherwise keys with a high limit could keep the window from
	// moving on, or a long backlog keep them waiting.
	switch {
	case forward && (len(q.wantsRefill) == 0 || w.byGaps):
		w.byGaps = false
		return q.readOn(), true
	case len(q.wantsRefill) > 0:
		w.byGaps = true
		return q.readInGaps(), true
	}
	return nil, false
}

// readOn reads the backlog from the end of the window on.
func (q *Queue) readOn() Read {
	r := readFresh{from: q.win.readTo, epoch: q.win.epoch,
		tasks: q.limits.WindowTasks - q.fresh, bytes: q.limits.WindowBytes - q.bytes}
	for i := range q.meta.Priorities {
		r.lows[i] = q.meta.Priorities[i].Low
	}
	q.win.reading = true
	return r
}

// readInGaps reads for the keys that want more tasks. One scan serves all keys of a priority, and the highest priority
// that has some comes first.
func (q *Queue) readInGaps() Read {
	priority := uint8(rows.MaxPriority)
	for k := range q.wantsRefill {
		priority = min(priority, k.priority)
	}
	// What is behind readTo is left to readOn.
	r := readGaps{from: q.win.readTo, to: q.win.readTo, keys: map[string]wanted{},
		rows: 4 * q.limits.WindowTasks, bytes: q.limits.WindowBytes, epoch: q.win.epoch}
	if r.to.Priority > priority {
		r.to = rows.Position{Priority: priority + 1}
	}
	for k := range q.wantsRefill {
		if k.priority != priority {
			continue
		}
		r.keys[k.key] = wanted{k.gap, min(q.room(k), gapRoom) - k.fresh}
		if k.gap.Before(r.from) {
			r.from = k.gap
		}
	}
	q.win.reading = true
	return r
}

func (r readFresh) Run(v rows.View, uid uint64) (Found, error) {
	out := Found{from: r.from, to: rows.EndPosition, epoch: r.epoch}
	var mem rows.Arena
	bytes := 0
	err := rows.ScanBacklog(v, uid, r.from, &r.lows, func(p rows.Position, body []byte) bool {
		// At least one task is returned, however large it is. Otherwise the next read would end at the same place.
		if len(out.tasks) >= r.tasks || len(out.tasks) > 0 && bytes+len(body) > r.bytes {
			out.to = p
			return false
		}
		bytes += len(body) + taskOverhead
		out.tasks = append(out.tasks, &Task{Seq: p.Seq, Loc: rows.Location{Priority: p.Priority, Pass: p.Pass}, Body: mem.Copy(body)})
		return true
	})
	return out, err
}

func (r readGaps) Run(v rows.View, uid uint64) (Found, error) {
	out := Found{from: r.from, to: rows.EndPosition, epoch: r.epoch, keys: r.keys, next: map[string]rows.Position{}}
	var mem rows.Arena
	bytes, looked, open := 0, 0, len(r.keys)
	found := make(map[string]int, len(r.keys))
	var lows [rows.MaxPriority + 1]uint64 // r.from is behind the low mark already
	err := rows.ScanBacklog(v, uid, r.from, &lows, func(p rows.Position, body []byte) bool {
		switch {
		case !p.Before(r.to):
			return false
		case looked >= r.rows || bytes >= r.bytes || open == 0:
			out.to = p
			return false
		}
		// Rows of other keys count as well. A few tasks between millions of others must not make a read endless.
		looked++
		_, key, _ := rows.BodyShare(body)
		want, ok := r.keys[string(key)]
		if !ok || p.Before(want.from) {
			return true
		}
		// The key has enough, and this is where its next gap begins. Once that is known of all keys, the read is
		// complete.
		if found[string(key)] >= want.n {
			if _, more := out.next[string(key)]; !more {
				out.next[string(key)] = p
				open--
			}
			return true
		}
		found[string(key)]++
		bytes += len(body) + taskOverhead
		out.tasks = append(out.tasks, &Task{Seq: p.Seq, Loc: rows.Location{Priority: p.Priority, Pass: p.Pass}, Body: mem.Copy(body)})
		return true
	})
	return out, err
}

// Current says what has become of a task that a read has found: whether it still waits at that place, and with which body.
type Current func(seq uint64, loc rows.Location, read []byte) (body []byte, waits bool)

// Got takes the result of a read.
func (q *Queue) Got(r Found, now turn.State, current Current) {
	q.win.reading = false
	switch {
	case r.epoch != q.win.epoch:
		// readTo went back during the read. Tasks were left to the store that the read was not asked for, so it cannot
		// move readTo. The next one starts from there.
	case r.keys != nil:
		q.gotGaps(r, now, current)
	default:
		// First the window must cover the positions of the tasks, then keepFresh accepts them.
		q.win.readTo = r.to
		q.takeRead(r, now, current, func(p rows.Position, _ string) bool { return !p.Before(r.from) && p.Before(r.to) })
	}
	q.Durable(now.Durable)
}

// gotGaps takes the result of a read for keys with gaps.
func (q *Queue) gotGaps(r Found, now turn.State, current Current) {
	for key, want := range r.keys {
		k := q.lanes[r.from.Priority].find(key)
		// If the gap has moved since, the tasks found do not continue those in memory.
		if k == nil || !k.hasGap || k.gap != want.from {
			delete(r.keys, key)
			continue
		}
		next, more := r.next[key]
		switch {
		case more:
			q.setGap(k, next)
		case r.to == rows.EndPosition:
			// The read got to the end of the window and found no more of this key.
			q.noGap(k)
		case k.gap.Before(r.to):
			// The read reached its limit before it had enough for this key.
			q.setGap(k, r.to)
		}
	}
	q.takeRead(r, now, current, func(p rows.Position, key string) bool {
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
func (q *Queue) takeRead(r Found, now turn.State, current Current, within func(p rows.Position, key string) bool) {
	var seen map[uint64]struct{}
	if len(q.win.overlay) > 0 {
		seen = make(map[uint64]struct{}, len(r.tasks))
	}
	for _, t := range r.tasks {
		// The body stays in the backlog while the task is leased for the first time. And if it was leased or removed by
		// a batch that was not durable when the read began, the read has not seen that.
		body, waits := current(t.Seq, t.Loc, t.Body)
		if !waits {
			continue
		}
		// A task that is skipped is not seen: the overlay may have it with another priority.
		if seen != nil {
			seen[t.Seq] = struct{}{}
		}
		_, key, weight := rows.BodyShare(t.Body)
		if r.keys != nil && !within(t.position(), string(key)) {
			continue
		}
		t.ReadyAt = rows.BodyAddedAt(t.Body)
		t.Body = body
		q.passes.note(q.Base(t.Loc.Priority), t.Loc, key)
		q.keepFresh(t, key, weight, now)
	}
	// The read has missed tasks whose batches were not durable when it began. They leave the overlay before any of them
	// goes into the window, because keepFresh may put tasks back there.
	var missed []overlayTask
	q.win.overlay = slices.DeleteFunc(q.win.overlay, func(t overlayTask) bool {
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
		body, waits := current(t.seq, t.loc, t.body)
		if !waits {
			continue
		}
		_, key, weight := rows.BodyShare(t.body)
		q.keepFresh(&Task{Seq: t.seq, Loc: t.loc, Batch: t.batch, ReadyAt: t.readyAt, Body: body}, key, weight, now)
	}
}
