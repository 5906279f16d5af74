package activity

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// Name identifies a queue.
type Name struct{ Namespace, Queue string }

// others stands for all queues that are not shown by name.
var others = Name{depth.OtherQueues, depth.OtherQueues}

const (
	// keep is how long a queue is still shown after it was last active, in nanoseconds. It covers two scrapes that are a
	// minute apart, so that the last events are seen even if one fails.
	keep = int64(2 * time.Minute)
	// remember is the minimum time for which its counters are kept after that. The maximum is twice as long, which is how
	// far the alert rules look back to tell a continuing counter from a new event.
	remember = int64(15 * time.Minute)
	// halfLife is the half-life of an event in the ranking of busy queues.
	halfLife = 5 * time.Minute
	// tenure is the factor by which a queue must be busier to replace another. Otherwise similar queues would alternate,
	// and neither would have a usable series.
	tenure = 2
)

// Options configure a Table.
type Options struct {
	// Queues is how many queues are shown by name.
	Queues int
	// Events has the value of the label "event" for each stat of a partition.
	Events [partition.NumStats]string
	// Now is a monotonic clock in nanoseconds. Required.
	Now func() int64
	// Hidden is called when a queue is no longer shown, and must not call the table. Required.
	Hidden func(Name)
}

// Table has the metrics of all queues of a node, and shows them as a prometheus.Collector. It is safe for concurrent use.
type Table struct {
	o     Options
	other series
	room  atomic.Int64 // how many more queues can be shown; changed under mu
	bytes atomic.Int64 // of all partitions

	mu       sync.Mutex
	queues   map[Name]*queue // those that are shown or have partitions here
	rankedAt int64
	// retired has the counters of queues that were shown recently, so that they continue if the queue comes back. When the
	// first map is old or full it replaces the second.
	retired   [2]map[Name]*series
	retiredAt int64
}

// queue is what the table knows of a queue, whether that is shown or not.
type queue struct {
	table *Table
	name  Name
	own   atomic.Pointer[series] // nil unless it is shown; changed under the table's lock

	events  atomic.Int64 // of tasks, since the last ranking
	touched atomic.Bool  // something else was counted since then
	polls   atomic.Int64 // that wait
	working atomic.Int64 // partitions with tasks that are not dead
	limited limitedTime

	// Under the table's lock.
	partitions int
	busy       float64 // events, the older ones with less weight
	activeAt   int64
}

// New returns an empty table. Call Rank regularly.
func New(o Options) *Table {
	t := &Table{o: o, queues: map[Name]*queue{}, retired: [2]map[Name]*series{{}, {}}}
	t.room.Store(int64(o.Queues))
	return t
}

// queue returns the entry of a queue, creating it if necessary. The caller holds the lock.
func (t *Table) queue(name Name) *queue {
	q := t.queues[name]
	if q == nil {
		q = &queue{table: t, name: name}
		t.queues[name] = q
	}
	return q
}

// series returns the counters for the queue's current events. If there is room, a queue is shown from its first activity,
// not from when it is loaded: looking at an empty queue must not create series.
func (q *queue) series() *series {
	if s := q.own.Load(); s != nil {
		return s
	}
	t := q.table
	if t.room.Load() > 0 {
		t.mu.Lock()
		defer t.mu.Unlock()
		// A poll may end after its queue was deleted.
		if t.room.Load() > 0 && q.own.Load() == nil && t.queues[q.name] == q {
			t.show(q)
		}
	}
	return cmp.Or(q.own.Load(), &t.other)
}

// show gives a queue series of its own. The caller holds the lock.
func (t *Table) show(q *queue) {
	s := cmp.Or(t.retired[0][q.name], t.retired[1][q.name])
	if s == nil {
		s = &series{}
	}
	delete(t.retired[0], q.name)
	delete(t.retired[1], q.name)
	q.own.Store(s)
	q.activeAt = t.o.Now()
	if t.room.Add(-1) < 0 {
		panic("activity: more queues are shown than the limit allows")
	}
}

// hide takes them away. The caller holds the lock.
func (t *Table) hide(q *queue) {
	if len(t.retired[0]) >= 4*t.o.Queues {
		t.age()
	}
	t.retired[0][q.name] = q.own.Swap(nil)
	t.room.Add(1)
	t.o.Hidden(q.name)
}

func (t *Table) age() {
	t.retired = [2]map[Name]*series{{}, t.retired[0]}
	t.retiredAt = t.o.Now()
}

// Shown reports whether a queue has series of its own.
func (t *Table) Shown(name Name) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[name]
	return q != nil && q.own.Load() != nil
}

// Deleted forgets a deleted queue, unless it still has partitions here.
func (t *Table) Deleted(name Name) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.queues[name]; q != nil && q.partitions == 0 {
		if q.own.Load() != nil {
			t.hide(q)
		}
		delete(t.queues, name)
	}
}

// Rank hides the queues that have been idle for a while, and lets busier queues take the places of others.
func (t *Table) Rank() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.o.Now()
	if now-t.retiredAt > remember {
		t.age()
	}
	decay := math.Exp2(-float64(now-t.rankedAt) / float64(halfLife))
	t.rankedAt = now
	var shown, rivals []*queue
	for name, q := range t.queues {
		events := q.events.Swap(0)
		q.busy = q.busy*decay + float64(events)
		if q.touched.Swap(false) || events > 0 || q.polls.Load() > 0 || q.working.Load() > 0 {
			q.activeAt = now
		}
		if q.own.Load() != nil && now-q.activeAt > keep {
			t.hide(q)
		}
		switch {
		case q.own.Load() != nil:
			shown = append(shown, q)
		case q.partitions == 0:
			delete(t.queues, name)
		case events > 0: // Series are of no use to a queue whose work is over.
			rivals = append(rivals, q)
		}
	}
	t.replace(shown, rivals)
}

// replace shows the busiest rivals, first in free places and then in those of the least busy queues.
func (t *Table) replace(shown, rivals []*queue) {
	slices.SortFunc(shown, func(a, b *queue) int { return cmp.Compare(a.busy, b.busy) })
	slices.SortFunc(rivals, func(a, b *queue) int { return cmp.Compare(b.busy, a.busy) })
	for _, q := range rivals {
		if t.room.Load() == 0 {
			if len(shown) == 0 || q.busy <= tenure*shown[0].busy {
				return
			}
			t.hide(shown[0])
			shown = shown[1:]
		}
		t.show(q)
	}
}
