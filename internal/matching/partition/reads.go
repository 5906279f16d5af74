package partition

import (
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Read is a read of the store that the partition asks for.
type Read interface {
	// Run returns the result as an event for the partition. v must be a view in which the owner's range id is still the
	// newest; otherwise the result may not fit to what the partition has in memory. A view may run again, so Run changes
	// nothing and returns only new memory.
	Run(v rows.View, uid uint64) (Event, error)
}

func (r readExpired) Run(v rows.View, uid uint64) (Event, error) {
	found, err := rows.ExpiredTasks(v, uid, r.now, sweepRows)
	return expiredTasks{found}, err
}

func (r sweepIDs) Run(v rows.View, uid uint64) (_ Event, err error) {
	var out sweptIDs
	var lists []byte
	from := binary.BigEndian.AppendUint64(nil, uid)
	to := binary.BigEndian.AppendUint64(from[:8:8], uint64(max(r.before, 0)))
	err = v.Scan(rows.SpaceEnded, from, to, false, func(key, value []byte) bool {
		if len(lists) >= r.limit*rows.EndedSize {
			out.more = true
			return false
		}
		lists = append(lists, value...)
		// The partition deletes the lists up to here. The additional byte includes this one.
		out.end = append(append(out.end[:0], key...), 0)
		return true
	})
	if err != nil {
		return out, err
	}
	if len(lists)%rows.EndedSize != 0 {
		return out, rows.Corrupt("list of ended tasks")
	}
	var key []byte
	for ; len(lists) > 0; lists = lists[rows.EndedSize:] {
		id := routing.TaskID(lists[:16])
		key = rows.AppendIDKey(key[:0], uid, id)
		value, ok, err := v.Get(rows.SpaceIDs, key)
		if err != nil {
			return out, err
		}
		// The id may have been used again after the window, and have been deleted with that task.
		if !ok {
			continue
		}
		var row rows.IDRow
		if err := row.Decode(value); err != nil {
			return out, err
		}
		// Another sequence number means that the id was added again after this task had ended. The row is that of the
		// new task.
		if row.Seq != binary.BigEndian.Uint64(lists[16:]) {
			continue
		}
		var kept *rows.Kept
		if row.Ending != rows.EndingNone && row.Ending != rows.EndingMerged {
			if kept, err = rows.GetKept(v, uid, row.Seq); err != nil {
				return out, err
			}
		}
		if kept == nil {
			out.ids = append(out.ids, id)
		}
	}
	return out, nil
}
