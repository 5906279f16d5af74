package depth

import (
	"cmp"
	"container/heap"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// OtherQueues is the namespace and queue label for the sum of all queues that are not shown by name. It cannot collide with
// a real name, since those never begin with an underscore.
const OtherQueues = "_other"

// queue is the sum of a queue's partitions.
type queue struct {
	namespace, name string
	// exists is true if the queue has a row. While it is being deleted, partitions can be left without one.
	exists, paused                               bool
	ready, delayed, retrying, leased, dead, held int64
	oldest                                       int64 // when the oldest ready task became ready, in unix nanoseconds; 0 if there is none
	heldSince                                    int64 // the same for the tasks that wait for their keys
	// polled and known are how many partitions may have tasks and ids according to the row. withTasks and withIDs are how
	// many do, counted up to the last one.
	polled, known, withTasks, withIDs int32
	use                               rows.Use
	limits                            Limits
	kept, keptBytes                   int64 // see rows.KeptCounts
}

func (q *queue) tasks() int64 { return q.ready + q.delayed + q.retrying + q.leased + q.dead + q.held }

func (q *queue) add(o *queue) {
	q.ready += o.ready
	q.delayed += o.delayed
	q.retrying += o.retrying
	q.leased += o.leased
	q.dead += o.dead
	q.held += o.held
	q.kept += o.kept
	q.keptBytes += o.keptBytes
	q.oldest, q.heldSince = earlier(q.oldest, o.oldest), earlier(q.heldSince, o.heldSince)
}

// earlier returns the earlier of two times, where 0 means none.
func earlier(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// summary is what is shown of all queues.
type summary struct {
	queues []*queue
	// others is the sum of those that are not shown, whose number is left. Its oldest task is of a queue that is not
	// paused.
	others queue
	left   int
}

// summary shows the queues with the most tasks, up to a limit. Empty queues that keep nothing are neither shown nor summed up.
func (c *census) summary(limit int) summary {
	c.changed = false
	s := summary{others: queue{namespace: OtherQueues, name: OtherQueues}}
	var shown smallestFirst
	for q := range c.all() {
		if !q.exists || q.tasks()+q.kept == 0 {
			continue
		}
		if len(shown) < limit {
			heap.Push(&shown, new(*q))
			continue
		}
		if limit > 0 && shown[0].smaller(q) {
			*shown[0], *q = *q, *shown[0]
			heap.Fix(&shown, 0)
		}
		// Paused tasks and dead letters are expected to wait. An alert can exclude them for a named queue, but not in the
		// sum.
		if q.paused || q.use.OnlyLetters() {
			q.oldest, q.heldSince = 0, 0
		}
		s.others.add(q)
		s.left++
	}
	s.queues = shown
	return s
}

// smaller breaks ties by kept tasks and then by name, which keeps the selection stable.
func (q *queue) smaller(o *queue) bool {
	if a, b := q.tasks(), o.tasks(); a != b {
		return a < b
	}
	return cmp.Or(cmp.Compare(o.kept, q.kept), strings.Compare(q.namespace, o.namespace), strings.Compare(q.name, o.name)) > 0
}

// smallestFirst is a heap.
type smallestFirst []*queue

func (h smallestFirst) Len() int           { return len(h) }
func (h smallestFirst) Less(i, j int) bool { return h[i].smaller(h[j]) }
func (h smallestFirst) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *smallestFirst) Push(q any)        { *h = append(*h, q.(*queue)) }

func (h *smallestFirst) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
