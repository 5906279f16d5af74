package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// No space has all tasks in the order of their adds, and an index would cost every add a row. But three parts of a partition can each be
// walked by descending sequence numbers, and their reader merges them.

// Part is one of those. A task passes through them in this order.
type Part uint8

const (
	// PartTail is the end of the backlog of each priority, as much as can be sorted in a step. It usually has the newest fresh tasks.
	PartTail Part = iota
	// PartStates has the leased, scheduled, held and dead tasks.
	PartStates
	// PartKept has the ended tasks that are kept whole.
	PartKept
	Parts
)

const (
	tailTasks = 2000
	tailBytes = 8 << 20
)

// Count returns about how many tasks of the sources are in a part, and 0 only if there is none. All fresh ones count for PartTail.
func (s Sources) Count(m *Meta, part Part) int64 {
	count := func(wanted bool, n int64) int64 {
		if wanted {
			return n
		}
		return 0
	}
	c := m.Counts
	switch part {
	case PartTail:
		return count(s.Fresh, c.Fresh)
	case PartStates:
		return count(s.Leased, c.Leased) + count(s.Scheduled, c.Scheduled) + count(s.Held, c.Held) + count(s.Dead, c.Dead)
	}
	return count(s.Kept && m.Kept.LimitedBytes() > 0, m.Kept.Tasks)
}

// RunNewest is Run for the tasks of a part that were added before task seq, the newest first. It ignores From and Reverse, and the
// next step begins before the last task that visit has taken.
func (walk Walk) RunNewest(v View, m *Meta, part Part, seq uint64, visit func(*Entry) (bool, error)) (Progress, error) {
	walk.Reverse = true
	walk.From = binary.BigEndian.AppendUint64([]byte{sectionOthers}, seq)
	w := &walker{Walk: walk, v: v, m: m, visit: visit}
	w.Next = bytes.Clone(walk.From)
	var err error
	switch part {
	case PartTail:
		err = w.tail(seq)
	case PartStates:
		err = w.others()
	default:
		err = w.keptBodies(seq)
	}
	w.Done = !w.stopped
	return w.Progress, cmp.Or(err, w.err)
}

// LongBacklog reports whether there may be fresh tasks that PartTail leaves out.
func (m *Meta) LongBacklog() bool {
	return m.Counts.Fresh > 0 && (m.Counts.Fresh+m.Counts.Leased >= tailTasks || m.Bytes >= tailBytes)
}

// Behind returns where a reverse walk goes on after a fresh task.
func (e *Entry) Behind() Cursor {
	return append(Cursor{sectionFresh}, e.Loc.AppendBodyKey(nil, 0, e.Seq)[8:]...)
}

// scanTail calls fn for the tail of a priority. It returns the first key of the tail, or nil if there is nothing before that.
func (w *walker) scanTail(priority uint8, fn func(Position)) (start []byte, err error) {
	p := &w.m.Priorities[priority]
	if p.Fresh == 0 {
		return nil, nil
	}
	from := appendBacklogKey(nil, w.m.UID, priority, max(p.Low, 1), 0)
	to := appendBacklogKey(nil, w.m.UID, priority+1, 0, 0)
	var tasks, size int
	// This does not count as effort, or nothing would be left for the step itself.
	err = w.v.Scan(SpaceBacklog, from, to, true, func(key, body []byte) bool {
		at, ok := backlogPosition(key)
		if !ok {
			return w.fail(Corrupt("key in the backlog"))
		}
		fn(at)
		tasks++
		size += len(body)
		if tasks >= tailTasks || size >= tailBytes {
			start = bytes.Clone(key)
		}
		return start == nil
	})
	return start, cmp.Or(err, w.err)
}

func (w *walker) tail(before uint64) error {
	var tail []Position
	for priority := uint8(1); priority <= MaxPriority; priority++ {
		if _, err := w.scanTail(priority, func(p Position) { tail = append(tail, p) }); err != nil {
			return err
		}
	}
	tail = slices.DeleteFunc(tail, func(p Position) bool { return p.Seq >= before })
	slices.SortFunc(tail, func(a, b Position) int { return cmp.Compare(b.Seq, a.Seq) })
	for _, p := range tail {
		loc := Location{Priority: p.Priority, Pass: p.Pass}
		w.key = loc.AppendBodyKey(w.key[:0], w.m.UID, p.Seq)
		body, _, err := w.get(SpaceBacklog)
		if err != nil {
			return err
		}
		w.head = append(w.head[:0], body...) // It must outlast the reads of the visit.
		w.entry = Entry{w: w, body: w.head}
		w.entry.Seq = p.Seq
		w.entry.Loc = loc
		if !w.offer(sectionFresh, nil) {
			break
		}
	}
	return nil
}

// keptBodies scans the bodies and not the small rows, so that a task whose content does not match costs no lookup.
func (w *walker) keptBodies(before uint64) error {
	return w.scan(SpaceKeptBodies, appendSeqKey(nil, w.m.UID, 0), appendSeqKey(nil, w.m.UID, before), func(key, body []byte) bool {
		w.entry = Entry{w: w, body: body, keptBody: true}
		w.entry.Gone = true
		w.entry.Seq = LastSeq(key)
		return w.offer(sectionKept, nil)
	})
}

func (e *Entry) readKept() (bool, error) {
	w := e.w
	w.key = appendSeqKey(w.key[:0], w.m.UID, e.Seq)
	value, ok, err := w.get(SpaceKept)
	if err != nil || !ok {
		e.void = true // A repair removes such a body.
		return false, err
	}
	w.timer = append(w.timer[:0], value...)
	e.row = w.timer
	k := new(Kept)
	err = Decode(e.row, k)
	e.setKept(k)
	return true, err
}

// Unique returns the unique value, if there is one. ReadHead must have succeeded.
func (e *Entry) Unique() []byte {
	r, constrained := atConstraints(e.body)
	if !constrained {
		return nil
	}
	r.Bytes(8 + 1)
	r.Bytes(int(r.Byte())) // key
	return r.strBytes()
}

// SeqAfter returns a sequence number from which on all tasks were added after a time. Of those before it, only tasks with their bodies
// in the backlog can be that new. It relies on Meta.LastAdded never having gone back.
func SeqAfter(v View, m *Meta, at int64) (seq uint64, err error) {
	seq = m.NextSeq
	if m.LastAdded <= at {
		return seq, nil
	}
	if m.Kept.LimitedBytes() > 0 {
		seq, err = firstAddedAfter(v, SpaceKeptBodies, m.UID, seq, at)
	}
	if err == nil && m.Counts.Tasks() > m.Counts.Fresh {
		seq, err = firstAddedAfter(v, SpaceDeferred, m.UID, seq, at)
	}
	return seq, err
}

// firstAddedAfter bisects the bodies of a space before task end. It returns end if none was added after the time.
func firstAddedAfter(v View, space keyspace.Space, uid, end uint64, at int64) (uint64, error) {
	first := end
	for low, high := uint64(0), end; low < high; {
		middle := low + (high-low)/2
		var seq uint64
		var later bool
		var bad error
		err := v.Scan(space, appendSeqKey(nil, uid, middle), appendSeqKey(nil, uid, high), false, func(key, body []byte) bool {
			seq = LastSeq(key)
			_, bad = BodyID(body)
			later = bad == nil && BodyAddedAt(body) > at
			return false
		})
		switch {
		case err != nil || bad != nil:
			return 0, cmp.Or(err, bad)
		case seq == 0:
			high = middle
		case later:
			first = seq
			high = middle
		default:
			low = seq + 1
		}
	}
	return first, nil
}
