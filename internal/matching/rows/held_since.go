package rows

import (
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// HeldSince returns when the longest wait for a key began, in unix nanoseconds, or 0 if no task waits for one.
// m is the meta row in the same view, wall the wall clock, and cost is like Tally.Cost.
//
// It reads a bounded number of rows, so the result can be too late if the first thousand held tasks all depend on other
// tasks or have come due.
func HeldSince(v View, m *Meta, wall int64) (since int64, cost int, err error) {
	if m.Counts.Held == 0 {
		return 0, 0, nil
	}
	note, err := readTime(v, m.UID)
	if err != nil {
		return 0, 0, err
	}
	t := tally{Tally: Tally{Cost: seekCost}, v: v, m: m, wall: wall, drift: wall - note.At(wall, wall)}
	// The lines have the front of each key, which dependents cannot hide. Without lines, no task waits for a key.
	keyed, err := t.held(SpaceLines, tallyHeads)
	if keyed && err == nil {
		_, err = t.held(SpaceHeld, tallyBodies)
	}
	return t.Oldest, t.Cost, err
}

// held examines the tasks in the first limit rows of a space, and reports whether it has any.
func (t *tally) held(space keyspace.Space, limit int) (found bool, err error) {
	var bad error
	t.Cost += seekCost
	err = t.v.Scan(space, binary.BigEndian.AppendUint64(nil, t.m.UID), UIDEnd(t.m.UID), false, func(key, row []byte) bool {
		found, limit, t.Cost = true, limit-1, t.Cost+1
		task, held := StoredTask{Seq: LastSeq(key), Loc: deferred}, true
		if space == SpaceLines {
			t.Cost += seekCost
			row, held, bad = t.v.Get(SpaceHeld, appendSeqKey(nil, t.m.UID, task.Seq))
		}
		if held && bad == nil {
			bad = task.Held.decode(row)
		}
		switch {
		case bad != nil || task.Held.Reasons != HeldByKey:
		case task.Held.At != 0:
			// Delays and backoffs do not count.
			t.since(WallTime(task.Held.At, t.drift))
		default:
			t.Cost += seekCost
			if _, bad = task.readBody(t.v, t.m.UID); bad == nil {
				t.since(task.AddedAt)
			}
			// It has waited since it was added, so no later task has waited longer.
			return false
		}
		return bad == nil && limit > 0
	})
	return found, cmp.Or(err, bad)
}
