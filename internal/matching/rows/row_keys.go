package rows

import (
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// All integers in keys are big endian, so that the store's byte order is their numeric order.

// Location says where the body of a task is stored: in the backlog, under its priority and pass, or deferred, under
// its sequence number alone. A task that is ready when it is added starts in the backlog and stays there during its
// first lease. If the task outlives that lease, the body is moved and becomes deferred, because a scan of the backlog
// treats every body without a lease as a fresh task.
type Location struct {
	Deferred bool
	// Priority and Pass are zero for a deferred body.
	Priority uint8
	Pass     uint64
}

// deferredFlag stands in the place of the priority in rows that refer to a deferred body.
const deferredFlag = 0x80

func (l Location) byte() byte {
	// A deferred body is keyed by sequence number alone. It needs no priority, so one byte serves both cases.
	if l.Deferred {
		return deferredFlag
	}
	return l.Priority
}

func locationOf(b byte) Location {
	if b == deferredFlag {
		return Location{Deferred: true}
	}
	return Location{Priority: b}
}

// Space returns the space that has the body.
func (l Location) Space() keyspace.Space {
	if l.Deferred {
		return SpaceDeferred
	}
	return SpaceBacklog
}

// AppendBodyKey appends the key of the body of task seq in the space that Space returns.
func (l Location) AppendBodyKey(b []byte, uid, seq uint64) []byte {
	if l.Deferred {
		return appendSeqKey(b, uid, seq)
	}
	return appendBacklogKey(b, uid, l.Priority, l.Pass, seq)
}

// appendSeqKey appends the key of the spaces that are ordered by sequence number: deferred, leases, when and dead.
func appendSeqKey(b []byte, uid, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	return binary.BigEndian.AppendUint64(b, seq)
}

// appendBacklogKey orders rows like Position.Before, so one scan returns tasks in delivery order.
func appendBacklogKey(b []byte, uid uint64, priority uint8, pass, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	b = append(b, priority)
	b = binary.BigEndian.AppendUint64(b, pass)
	return binary.BigEndian.AppendUint64(b, seq)
}

// backlogPosition decodes a key of the backlog.
func backlogPosition(key []byte) (p Position, ok bool) {
	// uid 8, priority 1, pass 8, sequence number 8
	if len(key) != 25 {
		return Position{}, false
	}
	return Position{Priority: key[8], Pass: binary.BigEndian.Uint64(key[9:]), Seq: binary.BigEndian.Uint64(key[17:])}, true
}

// AppendTimerKey appends the key of a task in the timer index. at is a time on one of two clocks; see OwnTime.
func AppendTimerKey(b []byte, uid uint64, at int64, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	// Negative times sort last when unsigned, so each of the two clocks has a contiguous range of keys.
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	return binary.BigEndian.AppendUint64(b, seq)
}

// AppendIDKey appends the key of a task's row in the space ids.
func AppendIDKey(b []byte, uid uint64, id routing.TaskID) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	return append(b, id[:]...)
}

func appendPassKey(b []byte, uid uint64, priority uint8, key string) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	b = append(b, priority)
	// The fairness key comes last, so it needs neither a length nor escaping.
	return append(b, key...)
}

// LastSeq returns the sequence number at the end of a key of the backlog, the timer index, or any space that is ordered
// by sequence number.
func LastSeq(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }

// UIDEnd returns a key behind all keys of a partition and before those of any other, for use as the end of a scan.
func UIDEnd(uid uint64) []byte {
	if uid == math.MaxUint64 {
		// There is no next uid. This end is in front of task ids that begin with 255, which is accepted: uids are
		// random, so one partition in 2^64 has this one.
		return []byte{255, 255, 255, 255, 255, 255, 255, 255, 255}
	}
	return binary.BigEndian.AppendUint64(nil, uid+1)
}
