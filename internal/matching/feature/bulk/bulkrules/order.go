package bulkrules

import (
	"cmp"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// orderTasks is how many tasks an Order lists at a time. Each takes 24 bytes, and a scan collects up to twice as many.
	orderTasks = 1 << 17
	// orderRows is how many ids it reads for one page, in chunks of orderChunk.
	orderRows  = 1 << 15
	orderChunk = 1 << 12
)

// added is a task with its place in the order of adds.
type added struct {
	seq uint64
	id  routing.TaskID
}

func bySeq(a, b added) int { return cmp.Compare(a.seq, b.seq) }

// Order lists the tasks of one part of an operation in order of addition, which no index does for ready tasks. It gets them
// by scanning all ids, over as many pages as that takes, and keeping the earliest.
//
// It is only a cache: the cursor of the part is a sequence number, so a new Order continues where a lost one has stopped.
// It never goes stale, because a task keeps its id and number, and the operation takes no new ones.
// The zero value is ready to use, also by several steps at once.
type Order struct {
	mu sync.Mutex
	// tasks are those with numbers in [from, to), among the ids before cursor.
	tasks    []added
	from, to uint64
	cursor   string
	complete bool // all ids have been read, and tasks is sorted
	limit    int  // replaces orderTasks unless it is 0
}

// list returns, in their order, all tasks with numbers in [from, to), for some to in (from, before]. If it has to read more
// ids first, to is 0. end is the key behind the last id. The caller must not change the result.
func (o *Order) list(v rows.View, uid, from, before uint64, end string) (tasks []added, to uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if from < o.from || from >= o.to {
		// The array is not used again, because another step may still be reading it.
		o.tasks, o.from, o.to, o.cursor, o.complete = nil, from, before, "", false
	}
	limit := cmp.Or(o.limit, orderTasks)
	for read := 0; !o.complete; read += orderChunk {
		if read >= orderRows {
			return nil, 0, nil
		}
		found, err := rows.IndexIDs.Rows(v, uid, o.cursor, end, orderChunk)
		if err != nil {
			return nil, 0, err
		}
		for _, s := range found {
			if len(s.Key) != idSize {
				return nil, 0, rows.Corrupt("key of an id")
			}
			if o.cursor = s.Key; s.Seq != 0 && o.from <= s.Seq && s.Seq < o.to {
				o.tasks = append(o.tasks, added{s.Seq, routing.TaskID([]byte(s.Key))})
			}
		}
		o.cursor += "\x00"
		if o.complete = len(found) < orderChunk; o.complete || len(o.tasks) >= 2*limit {
			// The later tasks are left to the next scan.
			if slices.SortFunc(o.tasks, bySeq); len(o.tasks) > limit {
				o.tasks, o.to = o.tasks[:limit], o.tasks[limit-1].seq+1
			}
		}
	}
	first, _ := slices.BinarySearchFunc(o.tasks, added{seq: from}, bySeq)
	return o.tasks[first:], o.to, nil
}
