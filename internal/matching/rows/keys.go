package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
)

// KeyRow is a row of the space keys. It exists as long as the key has tasks in the partition.
type KeyRow struct {
	Tasks uint32 // in any state, dead ones included
	// Epoch is the upper part of the sequence numbers of its tasks.
	Epoch uint32
	// Lanes is the first of a list, in no order. Most keys have only one, and so take one piece of memory.
	Lanes Lane
}

// GroupLane is the only lane of a key in an ordered queue. Other lanes are numbered by their priority.
const GroupLane = 0

// Flows is the number of flows into which the fairness keys within a lane are hashed.
const Flows = 64

// Lane counts the tasks of a key that have one priority.
type Lane struct {
	Admitted uint32 // tasks that have a slot: ready or leased
	Leased   uint32 // not stored, because a new owner loads all leases
	Waiting  uint32 // tasks that are HeldByKey
	Number   uint8
	// Last is the pass of the last task of Flow, the flow that began the line. Others has those of the rest, or is nil.
	Flow   uint8
	Last   uint64
	Others *[Flows]uint64
	// Low is a lower bound of the passes in the line. Reads start there, behind the tombstones of earlier tasks.
	Low  uint64
	Next *Lane
}

// Lane returns the lane with a number, and adds it if necessary.
func (k *KeyRow) Lane(number uint8) *Lane {
	l := &k.Lanes
	// There is at most one lane per priority, so a list is as fast as a map and much smaller.
	for ; l.Number != number; l = l.Next {
		if l.Next == nil {
			l.Next = &Lane{Number: number}
		}
	}
	return l
}

// Append appends the stored form of k.
func (k *KeyRow) Append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, FormatV1), uint64(k.Tasks))
	b = binary.AppendUvarint(b, uint64(k.Epoch))
	for l := &k.Lanes; l != nil; l = l.Next {
		b = append(b, l.Number, l.Flow)
		// A flow that has fallen behind Low continues from there, so only its lead is stored.
		for _, n := range [...]uint64{uint64(l.Admitted), uint64(l.Waiting), l.Low, max(l.Last, l.Low) - l.Low} {
			b = binary.AppendUvarint(b, n)
		}
		for flow := 0; l.Others != nil && flow < Flows; flow++ {
			if last := l.Others[flow]; last > l.Low {
				b = binary.AppendUvarint(append(b, byte(flow)), last-l.Low)
			}
		}
		b = append(b, Flows) // ends the list
	}
	return b
}

// StoredKey is a key with its row.
type StoredKey struct {
	Name string
	KeyRow
}

func (k *KeyRow) decode(b []byte) error {
	r := Reader{Rest: b}
	if r.Byte() != FormatV1 {
		return Corrupt("key")
	}
	*k = KeyRow{Tasks: uint32(r.uvarint()), Epoch: uint32(r.uvarint())}
	// The number of lanes is not stored. There is always one, and the last ends with the row.
	for l := &k.Lanes; ; l = l.Next {
		*l = Lane{Number: r.Byte(), Flow: r.Byte(), Admitted: uint32(r.uvarint()), Waiting: uint32(r.uvarint()), Low: r.uvarint()}
		l.Last = l.Low + r.uvarint()
		// A reader returns zeros after the end, so a truncated row would never end this list by itself.
		for flow := r.Byte(); flow < Flows && !r.Bad; flow = r.Byte() {
			if l.Others == nil {
				l.Others = new([Flows]uint64)
			}
			l.Others[flow] = l.Low + r.uvarint()
		}
		// The number of a lane is used as an index.
		if r.Bad = r.Bad || l.Number > MaxPriority; r.Bad || len(r.Rest) == 0 {
			return r.end("key")
		}
		l.Next = &Lane{}
	}
}

func appendKeyKey(b []byte, uid uint64, key string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uid), key...)
}

// SetKey writes the row of a key, or deletes it if the key has no tasks.
func (b *Batch) SetKey(uid uint64, key string, row *KeyRow) {
	kind := OpPut
	if row.Tasks == 0 {
		kind = opDelete
	}
	// This runs for nearly every change of a task with a key, so it encodes straight into the batch.
	k := b.Op(kind, SpaceKeys)
	b.Args = appendKeyKey(b.Args, uid, key)
	b.EndKey(k)
	if kind == OpPut {
		v := b.BeginValue()
		b.Args = row.Append(b.Args)
		b.EndValue(v)
	}
}

// HoldsKey reports whether a partition has tasks with a key, dead ones included.
func HoldsKey(v View, uid uint64, key string) (bool, error) {
	_, ok, err := v.Get(SpaceKeys, appendKeyKey(nil, uid, key))
	return ok, err
}

func readKeys(v View, uid uint64) (keys []StoredKey, err error) {
	var bad error
	// All keys are loaded, so that an add can tell without a read whether its key has a free slot.
	err = v.Scan(SpaceKeys, appendKeyKey(nil, uid, ""), UIDEnd(uid), false, func(key, value []byte) bool {
		k := StoredKey{Name: string(key[8:])}
		bad = k.decode(value)
		keys = append(keys, k)
		return bad == nil
	})
	return keys, cmp.Or(err, bad)
}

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

// What a partition holds, in the sense of package keyhome. Only an add may create the first of these rows for a key:
// once there is none, another partition may start the key. A window counts until its row is deleted, so that no clock
// takes part in the decision.

// Holds reports whether a partition holds a key, or a unique value of that name without a key.
func Holds(v View, uid uint64, key string) (holds bool, err error) {
	if holds, err = HoldsKey(v, uid, key); !holds && err == nil {
		// A window outlasts the key's last task, and only works if further adds still come to this partition.
		holds, err = HoldsClaims(v, uid, key, "")
	}
	if !holds && err == nil {
		holds, err = HoldsClaims(v, uid, "", key)
	}
	if !holds && err == nil {
		err = stoppingValues(v, uid, func(value string) bool {
			holds = value == key
			return !holds
		})
	}
	return holds, err
}

// StoppingAhead returns the id of a cancelled task that may still be running, and has the key or the unique value for which
// f is held, or "".
func StoppingAhead(v View, uid uint64, f *Found) (id string, err error) {
	stopping, err := readLeases(v, SpaceStopping, uid)
	for _, l := range stopping {
		if l.Constraints != nil && l.Constraints.Key == f.Constraints.GetKey() && (f.Held.Reasons == HeldByKey || l.Constraints.Unique == f.Constraints.GetUnique()) {
			return l.ID.String(), err
		}
	}
	return "", err
}

// stoppingValues calls fn for the unique values without a key whose cancelled tasks may still be running.
func stoppingValues(v View, uid uint64, fn func(value string) bool) error {
	stopping, err := readLeases(v, SpaceStopping, uid)
	for _, l := range stopping {
		if l.Constraints.GetUnique() != "" && l.Constraints.Key == "" && !fn(l.Constraints.Unique) {
			break
		}
	}
	return err
}

// Holdings calls fn for each key that a partition holds, possibly more than once, until fn returns false.
func Holdings(v View, uid uint64, fn func(key string) bool) error {
	from, more := binary.BigEndian.AppendUint64(nil, uid), true
	err := v.Scan(SpaceKeys, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		more = fn(string(key[8:]))
		return more
	})
	if err != nil || !more {
		return err
	}
	// The space keys has neither the unique values without a key, nor the keys of which only a window is left.
	err = v.Scan(SpaceClaims, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		name := ClaimedName(key)
		more = fn(keyhome.Of(name.Key, name.Value))
		return more
	})
	if err != nil || !more {
		return err
	}
	return stoppingValues(v, uid, func(value string) bool { return fn(keyhome.Of("", value)) })
}
