package partition

import (
	"bytes"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// recentIDs remembers the latest task ids, so that most adds need no lookup in the store. It relies on ids that are
// ordered by time, as those of UUID version 7 are: a new id is then nearly always above the floor. Other ids work too,
// but need a lookup.
//
// The invariant is that every id above the floor that was ever added is in one of the two generations. So an id that is
// in neither and above the floor must be new.
type recentIDs struct {
	floor     routing.TaskID
	half      int                      // ids in a generation
	cur, prev map[routing.TaskID]int64 // when the task was added, in unix nanoseconds
	prevMax   routing.TaskID           // the highest id in prev
	curMax    routing.TaskID           // and in cur
	// generation counts how often prev was dropped. Adds during the last two generations are still remembered, so a
	// lookup in the store that began in one of them can be completed from memory.
	generation uint64
}

// init sets the floor to the highest id in the store, since nothing else is known about the ids up to it.
func (r *recentIDs) init(limit int, floor routing.TaskID) {
	r.half = max(limit/2, 1)
	r.floor = floor
	r.cur = map[routing.TaskID]int64{}
}

func (r *recentIDs) get(id routing.TaskID) (addedAt int64, ok bool) {
	// Most new ids are later than all others, which two comparisons show without hashing.
	if earlier(r.curMax, id) && earlier(r.prevMax, id) {
		return 0, false
	}
	if addedAt, ok = r.cur[id]; ok {
		return addedAt, true
	}
	addedAt, ok = r.prev[id]
	return addedAt, ok
}

// mayBeStored reports whether an id that get does not know may still be in the store.
func (r *recentIDs) mayBeStored(id routing.TaskID) bool { return !earlier(r.floor, id) }

func (r *recentIDs) add(id routing.TaskID, now int64) {
	// Dropping half of the ids at a time costs nothing per id, unlike a queue that drops the oldest one with each add.
	if len(r.cur) >= r.half {
		// The floor must be raised above everything that is dropped, or a dropped id would be taken for new.
		if earlier(r.floor, r.prevMax) {
			r.floor = r.prevMax
		}
		// The dropped generation's map is used again, because growing a new one would hash every id twice more.
		if clear(r.prev); r.prev == nil {
			r.prev = map[routing.TaskID]int64{}
		}
		r.prev, r.cur = r.cur, r.prev
		r.prevMax, r.curMax = r.curMax, routing.TaskID{}
		r.generation++
	}
	r.cur[id] = now
	if earlier(r.curMax, id) {
		r.curMax = id
	}
}

// earlier orders task ids by their bytes, like the store.
func earlier(a, b routing.TaskID) bool { return bytes.Compare(a[:], b[:]) < 0 }
