package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Index is a space in which a task's key never changes, so a scan of it sees no task twice, even
// over many views. The backlog and the timer index are not such spaces.
type Index keyspace.Space

// The indexes.
const (
	IndexIDs      = Index(SpaceIDs)      // all tasks, by id
	IndexDeferred = Index(SpaceDeferred) // delayed, retrying, held and dead tasks, and some others, in order of addition
	IndexHeld     = Index(SpaceHeld)     // held tasks, in order of addition
	IndexDead     = Index(SpaceDead)     // dead tasks, in order of addition
	IndexLeased   = Index(SpaceLeases)   // leased tasks, in order of addition
	IndexGroups   = Index(SpaceLines)    // in an ordered queue, the tasks of each group in their order
)

// IndexRow is a row of an index.
type IndexRow struct {
	Key string // without the uid
	// Seq is the sequence number of its task. It is 0 if the row alone shows that there is none.
	Seq uint64
	id  routing.TaskID
	row IDRow
}

// Rows returns up to limit rows with keys in [from, to). An empty to stands for the end.
func (x Index) Rows(v View, uid uint64, from, to string, limit int) (found []IndexRow, err error) {
	prefix, end := binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid)
	if to != "" {
		end = append(bytes.Clone(prefix), to...)
	}
	var bad error
	err = v.Scan(keyspace.Space(x), append(prefix, from...), end, false, func(key, value []byte) bool {
		if len(key) < 16 {
			bad = Corrupt("key of a task")
			return false
		}
		s := IndexRow{Key: string(key[8:]), Seq: LastSeq(key)}
		switch x {
		case IndexGroups:
			copy(s.id[:], value)
		case IndexLeased:
			var l Lease
			bad = l.decode(value)
			s.id = l.ID
		case IndexIDs:
			copy(s.id[:], key[8:])
			// The id of a merged add leads to a task that has a row of its own.
			if s.Seq, bad = 0, s.row.Decode(value); s.row.Ending == EndingNone {
				s.Seq = s.row.Seq
			}
		}
		found = append(found, s)
		return bad == nil && len(found) < limit
	})
	return found, cmp.Or(err, bad)
}

// Task reads the task of a row. v must be the view that returned the row. ok is false if it has ended.
func (x Index) Task(v View, uid uint64, s *IndexRow) (f Found, ok bool, err error) {
	switch x {
	case IndexDead:
		return findDead(v, uid, s.Seq)
	case IndexIDs:
		f, ok, err = findByRow(v, uid, s.id, s.row)
	case IndexGroups, IndexLeased:
		f, ok, err = FindTask(v, uid, s.id)
	default:
		f.Seq, f.Loc = s.Seq, deferred
		if ok, err = f.fillBody(v, uid); ok {
			err = f.findState(v, uid)
		}
	}
	return f, ok && !f.Gone, err
}

// LeasedByKey returns the ids of the leased tasks of each key, in order of addition. It reads all leases of the partition,
// which are no more than its owner keeps in memory.
func LeasedByKey(v View, uid uint64) (map[string][]routing.TaskID, error) {
	ids := map[string][]routing.TaskID{}
	var bad error
	err := v.Scan(SpaceLeases, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(_, value []byte) bool {
		var l Lease
		if bad = l.decode(value); bad == nil && l.Ties.GetKey() != "" {
			ids[l.Ties.Key] = append(ids[l.Ties.Key], l.ID)
		}
		return bad == nil
	})
	return ids, cmp.Or(err, bad)
}
