package rows

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The rows of a backup pass by one at a time, so there is no View in which to look up the others.

// TaskRow reports whether a row is the body or the state of a task, and of which one.
func TaskRow(space keyspace.Space, key []byte) (seq uint64, body, ok bool) {
	_, state := stateOfSpace[space]
	if body = space == SpaceBacklog || space == SpaceDeferred; (!body && !state) || len(key) < 16 {
		return 0, false, false
	}
	return LastSeq(key), body, true
}

var stateOfSpace = map[keyspace.Space]storedState{SpaceLeases: StoredLeased, SpaceTimers: StoredScheduled, SpaceDead: StoredDead, SpaceHeld: StoredHeld}

// DecodeState reads a row that TaskRow has taken for a state.
func DecodeState(space keyspace.Space, key, value []byte) (f Found, err error) {
	if space == SpaceTimers {
		f.At = scheduledAt(key)
	}
	err = f.setState(stateOfSpace[space], value)
	return f, err
}

// UIDOf returns the uid of the partition that a row belongs to, unless it is a meta row or belongs to none.
func UIDOf(space keyspace.Space, key []byte) (uid uint64, ok bool) {
	if len(key) < 8 || !slices.Contains(PartitionSpaces, space) {
		return 0, false
	}
	return binary.BigEndian.Uint64(key), true
}

// LostMeta returns what stands in for a meta row that is lost. It has only the fields that fence, so a repair computes the rest.
func LostMeta(uid uint64) []byte { return (&Meta{UID: uid, RangeID: 1}).Append(nil)[:metaFixed] }
