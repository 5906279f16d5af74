package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The space lines orders the tasks of each key by lane, pass and sequence number. In an unordered queue it has the tasks
// that are HeldByKey. A group has all its tasks there, in any state, so that each keeps its place; only dead tasks
// that were skipped are missing.

// GroupPlace returns the place of a task in the line of its group.
func GroupPlace(seq uint64) Location { return Location{Priority: GroupLane, Pass: seq} }

func appendLineKey(b []byte, uid uint64, key string, p Position) []byte {
	// The length keeps the line of a key apart from those of keys that begin with it.
	b = append(binary.BigEndian.AppendUint64(b, uid), byte(len(key)))
	b = append(append(b, key...), p.Priority)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.Pass), p.Seq)
}

func parseLineKey(b []byte) (key []byte, p Position, ok bool) {
	r := Reader{Rest: b[8:]}
	key = r.Bytes(int(r.Byte()))
	p = Position{Priority: r.Byte(), Pass: r.U64(), Seq: r.U64()}
	return key, p, !r.Bad && len(r.Rest) == 0
}

// PutInLine gives a task a place in the line of its key. untried promises that, as long as it has this place, the task
// is HeldByKey and no worker has had it. That saves reading its state.
func (b *Batch) PutInLine(uid uint64, key string, p Position, id routing.TaskID, untried bool) {
	k := b.Op(OpPut, SpaceLines)
	b.Args = appendLineKey(b.Args, uid, key, p)
	b.EndKey(k)
	// Check needs the id, because a body in the backlog cannot be found by its sequence number.
	v := b.BeginValue()
	b.Args = append(b.Args, id[:]...)
	if untried {
		b.Args = append(b.Args, 1)
	}
	b.EndValue(v)
}

// DeleteFromLine deletes what PutInLine wrote.
func (b *Batch) DeleteFromLine(uid uint64, key string, p Position) {
	k := b.Op(opDelete, SpaceLines)
	b.Args = appendLineKey(b.Args, uid, key, p)
	b.EndKey(k)
}

// Behind returns the ids of the next tasks of a group after task seq, at most limit, which must be positive.
func Behind(v View, uid uint64, key string, seq uint64, limit int) (ids []routing.TaskID, err error) {
	from := appendLineKey(nil, uid, key, Position{Priority: GroupLane, Pass: seq + 1})
	to := appendLineKey(nil, uid, key, Position{Priority: GroupLane + 1})
	err = v.Scan(SpaceLines, from, to, false, func(_, value []byte) bool {
		var id routing.TaskID
		copy(id[:], value)
		ids = append(ids, id)
		return len(ids) < limit
	})
	return ids, err
}

// FirstAhead returns the id of the first task of a group, or "" if none is ahead of task seq.
func FirstAhead(v View, uid uint64, key string, seq uint64) (id string, err error) {
	value, ok, err := v.Get(SpaceKeys, appendKeyKey(nil, uid, key))
	if err != nil || !ok {
		return "", err
	}
	var row KeyRow
	if err := row.decode(value); err != nil {
		return "", err
	}
	at := func(pass uint64) []byte {
		return appendLineKey(nil, uid, key, Position{Priority: GroupLane, Pass: pass})
	}
	err = v.Scan(SpaceLines, at(min(row.Lane(GroupLane).Low, seq)), at(seq), false, func(_, value []byte) bool {
		var first routing.TaskID
		copy(first[:], value)
		id = first.String()
		return false
	})
	return id, err
}

// LineRead asks for the first tasks in one lane of a key.
type LineRead struct {
	Key   string
	Lane  uint8
	Low   uint64
	Tasks int // at least 1
	// Head, unless it is 0, is the leased head of a group. The read is for the tasks behind it, and finds nothing if
	// another task is ahead of it.
	Head uint64
	// SkipDead makes the read go on behind dead tasks. It still returns them, but they do not count.
	SkipDead bool
}

// InLine is a task that a LineRead has found. If it is not HeldByKey, Body is nil and only Seq and Dead are set.
type InLine struct {
	StoredTask
	Body []byte
	Dead bool
}

// inLineSize is roughly the size of an InLine without its body.
const inLineSize = 256

// ReadLines returns, for each read, the tasks up to and including the first one that blocks the line. Once they have
// used up a budget of bytes, the rest of that line and the later lines are left out.
func ReadLines(v View, uid uint64, reads []LineRead, budget int) ([][]InLine, error) {
	l := lineReader{v: v, uid: uid, budget: budget, tasks: make([]InLine, 0, len(reads))}
	ends := make([]int, 0, len(reads))
	for i := 0; i < len(reads) && l.budget > 0; i++ {
		if err := l.scan(reads[i]); err != nil {
			return nil, err
		}
		ends = append(ends, len(l.tasks))
	}
	if err := l.readBodies(); err != nil {
		return nil, err
	}
	lines, from := make([][]InLine, 0, len(ends)), 0
	for _, end := range ends {
		// A line that the budget cut off entirely must not look empty.
		if from >= l.done && l.budget <= 0 {
			break
		}
		lines, from = append(lines, l.tasks[from:min(end, l.done)]), end
	}
	return lines, nil
}

// lineReader first finds many tasks, and then reads their bodies. The store is faster if it can stay in one space.
type lineReader struct {
	v           View
	uid         uint64
	budget      int
	tasks       []InLine
	done        int    // tasks that are complete, and deducted from the budget
	largest     int    // the size of the largest of them
	bounds, key []byte // scratch
}

func (l *lineReader) scan(r LineRead) error {
	from := appendLineKey(l.bounds[:0], l.uid, r.Key, Position{Priority: r.Lane, Pass: r.Low})
	l.bounds = appendLineKey(from, l.uid, r.Key, Position{Priority: r.Lane + 1})
	var bad error
	err := l.v.Scan(SpaceLines, from, l.bounds[len(from):], false, func(key, value []byte) bool {
		t := InLine{StoredTask: StoredTask{Seq: LastSeq(key)}}
		if head := r.Head; head != 0 {
			r.Head = 0
			return t.Seq == head
		}
		if _, p, ok := parseLineKey(key); ok && len(value) > len(t.ID) {
			t.Held = Held{Reasons: HeldByKey, Place: Location{Priority: p.Priority, Pass: p.Pass}}
		} else if bad = l.readState(&t); bad != nil {
			return false
		}
		waits := t.Held.Reasons == HeldByKey
		if waits {
			r.Tasks--
		}
		// Finding more tasks than the budget is likely to cover would be a waste.
		if l.tasks = append(l.tasks, t); l.done == 0 || len(l.tasks)-l.done > l.budget/l.largest {
			bad = l.readBodies()
		}
		return bad == nil && r.Tasks > 0 && l.budget > 0 && (waits || t.Dead && r.SkipDead)
	})
	return cmp.Or(err, bad)
}

func (l *lineReader) readState(t *InLine) error {
	l.key = appendSeqKey(l.key[:0], l.uid, t.Seq)
	row, held, err := l.v.Get(SpaceHeld, l.key)
	if err != nil {
		return err
	}
	if held {
		return t.Held.decode(row)
	}
	// A dead task may be skipped. All other states block the group alike, so they need not be told apart.
	_, t.Dead, err = l.v.Get(SpaceDead, l.key)
	return err
}

// readBodies completes the tasks that were found, as far as the budget goes.
func (l *lineReader) readBodies() error {
	for ; l.done < len(l.tasks) && l.budget > 0; l.done++ {
		t := &l.tasks[l.done]
		// Any other task only blocks the line or is skipped, and neither takes its body.
		if t.Held.Reasons == HeldByKey {
			t.State, t.Loc, t.ErrorSize, t.Attempt = StoredHeld, deferred, len(t.Held.LastError), t.Held.Attempt
			body, err := t.readBody(l.v, l.uid)
			if err != nil {
				return err
			}
			t.Body = bytes.Clone(body)
		}
		// Tasks without a body count too, or a long row of dead ones would be read without limit.
		size := inLineSize + len(t.Body)
		l.budget, l.largest = l.budget-size, max(l.largest, size)
	}
	return nil
}
