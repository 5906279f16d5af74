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

func (r readFresh) Run(v rows.View, uid uint64) (Event, error) {
	out := freshTasks{from: r.from, to: rows.EndPosition, epoch: r.epoch}
	var mem rows.Arena
	bytes := 0
	err := rows.ScanBacklog(v, uid, r.from, &r.lows, func(p rows.Position, body []byte) bool {
		// At least one task is returned, however large it is. Otherwise the next read would end at the same place.
		if len(out.tasks) >= r.tasks || len(out.tasks) > 0 && bytes+len(body) > r.bytes {
			out.to = p
			return false
		}
		bytes += len(body) + taskOverhead
		out.tasks = append(out.tasks, &task{seq: p.Seq, loc: rows.Location{Priority: p.Priority, Pass: p.Pass}, body: mem.Copy(body)})
		return true
	})
	return out, err
}

func (r readGaps) Run(v rows.View, uid uint64) (Event, error) {
	out := freshTasks{from: r.from, to: rows.EndPosition, epoch: r.epoch, keys: r.keys, next: map[string]rows.Position{}}
	var mem rows.Arena
	bytes, looked, open := 0, 0, len(r.keys)
	found := make(map[string]int, len(r.keys))
	var lows [rows.MaxPriority + 1]uint64 // r.from is behind the low mark already
	err := rows.ScanBacklog(v, uid, r.from, &lows, func(p rows.Position, body []byte) bool {
		switch {
		case !p.Before(r.to):
			return false
		case looked >= r.rows || bytes >= r.bytes || open == 0:
			out.to = p
			return false
		}
		// Rows of other keys count as well. A few tasks between millions of others must not make a read endless.
		looked++
		_, key, _ := rows.BodyShare(body)
		want, ok := r.keys[string(key)]
		if !ok || p.Before(want.from) {
			return true
		}
		// The key has enough, and this is where its next gap begins. Once that is known of all keys, the read is
		// complete.
		if found[string(key)] >= want.n {
			if _, more := out.next[string(key)]; !more {
				out.next[string(key)] = p
				open--
			}
			return true
		}
		found[string(key)]++
		bytes += len(body) + taskOverhead
		out.tasks = append(out.tasks, &task{seq: p.Seq, loc: rows.Location{Priority: p.Priority, Pass: p.Pass}, body: mem.Copy(body)})
		return true
	})
	return out, err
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
