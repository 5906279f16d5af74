package rows

import (
	"cmp"
	"encoding/binary"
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
