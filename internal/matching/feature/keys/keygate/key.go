package keygate

import (
	"hash/crc32"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Limits say how many tasks of each key may be leased at a time. The zero value limits nothing.
type Limits struct {
	Default   *int32
	Overrides map[string]int32
}

// Of returns the limit of a key.
func (l *Limits) Of(key string) int {
	if n, ok := l.Overrides[key]; ok {
		return int(n)
	}
	if l.Default != nil {
		return int(*l.Default)
	}
	return math.MaxInt32
}

// Limit reports whether a key has a limit.
func (l *Limits) Limit(key string) bool { return l.Of(key) < math.MaxInt32 }

// Key is a key that has tasks. A partition may have a million, so it is kept to 80 bytes.
type Key struct {
	Name string
	rows.KeyRow
	dirty bool // its row has to be written
	// queued says that it waits for a read or for its result, and again that this read may miss a later change.
	queued, again bool
}

// Ordered reports whether the key is a group.
func (k *Key) Ordered() bool { return k.Lanes.Number == rows.GroupLane }

// Room returns how many more tasks of a lane may get a slot.
func (t *Table) Room(k *Key, lane uint8) int {
	room := t.slots(k)
	for l := &k.Lanes; l != nil; l = l.Next {
		switch {
		case l.Number > lane:
			room -= int(l.Leased)
		case l.Number < lane && l.Waiting > 0:
			return 0
		default:
			room -= int(l.Admitted)
		}
	}
	return max(room, 0)
}

func (t *Table) slots(k *Key) int {
	if k.Ordered() {
		return min(t.limits.Of(k.Name), 1)
	}
	return t.limits.Of(k.Name)
}

// MayPass reports whether a task that has passed all other gates may have a slot without standing in line.
func (t *Table) MayPass(k *Key, lane uint8) bool {
	// Only the line knows which task of a group is its head, unless there is just one.
	return t.Room(k, lane) > 0 && k.Lane(lane).Waiting == 0 && (!k.Ordered() || k.Tasks == 1)
}

// MayLease reports whether a ready task may be leased. If not, it has to go back into line.
func (t *Table) MayLease(k *Key, lane uint8) bool {
	free := t.slots(k)
	for l := &k.Lanes; l != nil; l = l.Next {
		// Tasks of higher priorities are about to be read.
		if free -= int(l.Leased); l.Number < lane {
			free -= int(l.Waiting)
		}
	}
	return free > 0
}

// Followers returns how many more tasks of a group may be leased together with its head.
func (t *Table) Followers(k *Key) int {
	return max(min(int(k.Lanes.Waiting), t.limits.Of(k.Name)-int(k.Lanes.Leased)), 0)
}

// firstPass is above the passes of the backlog. A task that is sent back from there keeps its pass, and so stands ahead
// of those that never had a slot.
const firstPass = 1 << 62

// NextPass returns the pass of a task that joins a lane of an unordered key. As in the backlog, each fairness key
// advances by its increment, from no earlier than the front. nextSeq is the partition's next sequence number.
func (k *Key) NextPass(lane uint8, fairKey []byte, increment, nextSeq uint64) uint64 {
	// Hashing bounds the memory. Fairness keys that collide share their turns, and each stays in order.
	l, flow := k.Lane(lane), uint8(crc32.ChecksumIEEE(fairKey)%rows.Flows)
	if l.Waiting == 0 {
		// A new line starts behind the tombstones of the earlier ones.
		l.Low, l.Flow, l.Last, l.Others = firstPass+nextSeq*rows.UnitPass, flow, 0, nil
	}
	last := &l.Last
	if flow != l.Flow {
		if l.Others == nil {
			l.Others = new([rows.Flows]uint64)
		}
		last = &l.Others[flow]
	}
	*last = max(*last, l.Low, firstPass) + increment
	return *last
}
