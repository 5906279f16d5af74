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

// Read returns the tasks up to and including the first one that blocks the line. It deducts their size from *budget,
// and ends early when that is used up.
func (r LineRead) Read(v View, uid uint64, budget *int) (tasks []InLine, err error) {
	from := appendLineKey(make([]byte, 0, 2*(len(r.Key)+26)), uid, r.Key, Position{Priority: r.Lane, Pass: r.Low})
	to := appendLineKey(from[len(from):], uid, r.Key, Position{Priority: r.Lane + 1})
	var bad error
	err = v.Scan(SpaceLines, from, to, false, func(key, value []byte) bool {
		t := InLine{StoredTask: StoredTask{Seq: LastSeq(key)}}
		if head := r.Head; head != 0 {
			r.Head = 0
			return t.Seq == head
		}
		if _, p, ok := parseLineKey(key); ok && len(value) > len(t.ID) {
			t.Held = Held{Reasons: HeldByKey, Place: Location{Priority: p.Priority, Pass: p.Pass}}
		}
		if bad = t.read(v, uid); t.Body != nil {
			r.Tasks--
		}
		tasks = append(tasks, t)
		*budget -= inLineSize + len(t.Body)
		return bad == nil && r.Tasks > 0 && *budget > 0 && (t.Body != nil || t.Dead && r.SkipDead)
	})
	return tasks, cmp.Or(err, bad)
}

func (t *InLine) read(v View, uid uint64) error {
	if t.Held.Reasons == 0 {
		key := appendSeqKey(make([]byte, 0, 16), uid, t.Seq)
		row, held, err := v.Get(SpaceHeld, key)
		if err != nil {
			return err
		}
		if !held {
			_, t.Dead, err = v.Get(SpaceDead, key)
			return err
		}
		if err := t.Held.decode(row); err != nil || t.Held.Reasons != HeldByKey {
			return err
		}
	}
	t.State, t.Loc, t.ErrorSize = StoredHeld, deferred, len(t.Held.LastError)
	body, err := t.readBody(v, uid)
	t.Body = bytes.Clone(body)
	return err
}
