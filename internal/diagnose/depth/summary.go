package depth

import (
	"cmp"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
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
}

func (q *queue) tasks() int64 { return q.ready + q.delayed + q.retrying + q.leased + q.dead + q.held }

func (q *queue) add(o *queue) {
	q.ready += o.ready
	q.delayed += o.delayed
	q.retrying += o.retrying
	q.leased += o.leased
	q.dead += o.dead
	q.held += o.held
	q.oldest, q.heldSince = earlier(q.oldest, o.oldest), earlier(q.heldSince, o.heldSince)
}

// earlier returns the earlier of two times, where 0 means none.
func earlier(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// census adds up what the pages say. The zero value is empty.
type census struct {
	queues    map[string]*queue   // by the key of the queue's row
	key       []byte              // scratch
	ownerless []routing.Partition // those that need an owner
}

// maxOwnerless bounds how many partitions one measurement has loaded, and how many reclaimed. The next one finds the others.
const maxOwnerless = 1000

// page adds a result of fnRead. It returns what that has cost, and where the bucket's next page begins: empty if there is
// none.
func (c *census) page(result []byte) (cost int, next []byte, err error) {
	r := rows.Reader{Rest: result}
	if r.Byte() != readVersion {
		return 0, nil, rows.Corrupt("result of " + fnRead)
	}
	cost = int(r.U32())
	next = r.Bytes(int(r.U16()))
	for len(r.Rest) > 0 && !r.Bad {
		key := r.Bytes(int(r.U16()))
		if namespace, name, ok := strings.Cut(string(key), "\x00"); ok {
			q := c.of(namespace, name)
			q.exists, q.paused = true, r.Byte()&flagPaused != 0
			q.polled, q.known = int32(r.U16()), int32(r.U16())
			q.limits = readLimits(&r)
			continue
		}
		flags := r.Byte()
		needsOwner, use := flags&flagNeedsOwner != 0, rows.Use{Letters: flags&flagLetters != 0, Worked: flags&flagWorked != 0}
		if flags&flagBare != 0 {
			if id, ok := routing.ParseKey(string(key)); ok && id.Sticky == "" {
				c.of(id.Namespace, id.Queue).use.Add(use)
			}
			continue
		}
		part := queue{ready: int64(r.U64()), delayed: int64(r.U64()), retrying: int64(r.U64()),
			leased: int64(r.U64()), dead: int64(r.U64()), held: int64(r.U64()), oldest: int64(r.U64()), heldSince: int64(r.U64())}
		id, ok := routing.ParseKey(string(key))
		if !ok {
			return 0, nil, rows.Corrupt("key of a partition")
		}
		// A sticky queue belongs to one worker, and is not part of what the queue's other workers and DescribeQueue see.
		if id.Sticky != "" {
			continue
		}
		q := c.of(id.Namespace, id.Queue)
		q.add(&part)
		q.use.Add(use)
		q.withIDs = max(q.withIDs, id.Number+1)
		if part.tasks() > 0 {
			q.withTasks = max(q.withTasks, id.Number+1)
		}
		if needsOwner && len(c.ownerless) < maxOwnerless {
			c.ownerless = append(c.ownerless, id)
		}
	}
	if r.Bad {
		return 0, nil, rows.Corrupt("result of " + fnRead)
	}
	return cost, next, nil
}

// stranded returns the last partition of each queue that has more of them than its row knows.
func (c *census) stranded() (ids []routing.Partition) {
	for _, q := range c.queues {
		switch root := routing.Root(q.namespace, q.name); {
		case len(ids) == maxOwnerless:
			return ids
		case q.exists && q.withIDs > q.known:
			ids = append(ids, root.Sibling(q.withIDs-1))
		case q.withTasks > q.polled:
			ids = append(ids, root.Sibling(q.withTasks-1))
		}
	}
	return ids
}

// of returns a queue, adding it if it is new.
func (c *census) of(namespace, name string) *queue {
	c.key = append(append(append(c.key[:0], namespace...), 0), name...)
	q := c.queues[string(c.key)]
	if q == nil {
		if c.queues == nil {
			c.queues = map[string]*queue{}
		}
		q = &queue{namespace: namespace, name: name}
		c.queues[string(c.key)] = q
	}
	return q
}

// summary is what is shown of all queues.
type summary struct {
	queues []queue
	// others is the sum of those that are not shown, whose number is left. Its oldest task is of a queue that is not
	// paused.
	others queue
	left   int
}

// summary shows the queues with the most tasks, up to a limit. Empty queues are neither shown nor summed up.
func (c *census) summary(limit int) summary {
	all := make([]*queue, 0, len(c.queues))
	for _, q := range c.queues {
		if q.exists && q.tasks() > 0 {
			all = append(all, q)
		}
	}
	if len(all) > limit {
		// Breaking ties by name keeps the selection stable.
		slices.SortFunc(all, func(a, b *queue) int {
			return cmp.Or(cmp.Compare(b.tasks(), a.tasks()), strings.Compare(a.namespace, b.namespace), strings.Compare(a.name, b.name))
		})
	}
	n := min(len(all), limit)
	s := summary{queues: make([]queue, n), others: queue{namespace: OtherQueues, name: OtherQueues}, left: len(all) - n}
	for i, q := range all[:n] {
		s.queues[i] = *q
	}
	for _, q := range all[n:] {
		// Paused tasks and dead letters are expected to wait. An alert can exclude them for a named queue, but not in the
		// sum.
		if q.paused || q.use.OnlyLetters() {
			q.oldest, q.heldSince = 0, 0
		}
		s.others.add(q)
	}
	return s
}
