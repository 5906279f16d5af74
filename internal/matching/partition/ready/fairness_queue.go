package ready

import (
	"container/heap"
	"sort"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// keyQueue has the ready tasks of one fairness key at one priority. Fresh ones are in a ring in the order of their
// positions, and those that came due in a heap. The next task is the one that has been ready for longer.
type keyQueue struct {
	key      string
	priority uint8
	ring     []*Task // its length is a power of two
	head     int
	count    int // tasks in the ring, including those that are gone
	due      dueHeap
	fresh    int    // tasks in the ring that are neither gone nor read ahead
	served   uint64 // the pass of the last task that was handed out
	// The key is either in the heap of its lane, at pos, ordered by next and nextSeq. Or it has used up its rate and is
	// set aside in the blocked heap, at bpos, until the time until. The other position is -1.
	pos, bpos int
	next      uint64 // the pass at which the next task is handed out
	nextSeq   uint64
	until     int64 // monotonic clock
	weight    float64
	bucket    *tokenBucket // nil if the key has no limit
	rated     uint64       // the version of the rates that bucket is from
	wantsLoan bool         // it is among borrower.waiting
	// If hasGap is set, fresh tasks of the key from gap on are only in the store, although the window covers their
	// positions.
	hasGap bool
	gap    rows.Position
}

// insert puts a fresh task at its position in the ring.
func (k *keyQueue) insert(t *Task) {
	if k.count == len(k.ring) {
		grown := make([]*Task, max(4, 2*len(k.ring)))
		for i := range k.count {
			grown[i] = k.at(i)
		}
		k.ring, k.head = grown, 0
	}
	// The place is nearly always the last one, so searching backwards ends immediately.
	i, p := k.count, t.position()
	for k.count++; i > 0 && p.Before(k.at(i-1).position()); i-- {
		k.set(i, k.at(i-1))
	}
	k.set(i, t)
}

// at returns the i-th task of the ring. A length that is a power of two makes the division a mask.
func (k *keyQueue) at(i int) *Task     { return k.ring[(k.head+i)&(len(k.ring)-1)] }
func (k *keyQueue) set(i int, t *Task) { k.ring[(k.head+i)&(len(k.ring)-1)] = t }

// index returns the place in the ring of the first task that is not before a position. Tasks that are gone are still in
// their places.
func (k *keyQueue) index(p rows.Position) int {
	return sort.Search(k.count, func(i int) bool { return !k.at(i).position().Before(p) })
}

// remove takes a task out of the ring, and closes the gap from the nearer end.
func (k *keyQueue) remove(t *Task) {
	i := 0
	if k.at(0) != t {
		i = k.index(t.position())
	}
	if 2*i < k.count {
		for ; i > 0; i-- {
			k.set(i, k.at(i-1))
		}
		k.dropFirst()
		return
	}
	for ; i < k.count-1; i++ {
		k.set(i, k.at(i+1))
	}
	k.dropLast()
}

func (k *keyQueue) dropFirst() {
	k.ring[k.head] = nil
	k.head = (k.head + 1) & (len(k.ring) - 1)
	// There may be thousands of keys, each of which once had a long backlog.
	k.count--
	if k.count == 0 && len(k.ring) > 64 {
		k.ring, k.head = nil, 0
	}
}

func (k *keyQueue) dropLast() {
	k.count--
	k.set(k.count, nil)
}

// first returns the first fresh task, or nil.
func (k *keyQueue) first() *Task {
	if k.count == 0 {
		return nil
	}
	// This is split in two so that the usual case can be inlined.
	if t := k.ring[k.head]; !t.gone {
		return t
	}
	return k.firstLive()
}

func (k *keyQueue) firstLive() *Task {
	for k.count > 0 && k.at(0).gone {
		k.dropFirst()
	}
	if k.count == 0 {
		return nil
	}
	return k.at(0)
}

// peek returns the next task of the key, or nil.
func (k *keyQueue) peek() *Task {
	f := k.first()
	if len(k.due) == 0 {
		return f
	}
	return k.earlier(f)
}

// earlier returns the one of f, which may be nil, and the first due task that has been ready for longer.
func (k *keyQueue) earlier(f *Task) *Task {
	for len(k.due) > 0 && k.due[0].gone {
		heap.Pop(&k.due)
	}
	if len(k.due) == 0 {
		return f
	}
	d := k.due[0]
	if f == nil || d.ReadyAt < f.ReadyAt || d.ReadyAt == f.ReadyAt && d.Seq < f.Seq {
		return d
	}
	return f
}

// lastOf returns the last fresh task in the window, or nil.
func (k *keyQueue) lastOf() *Task {
	for i := k.count - 1; i >= 0; i-- {
		if t := k.at(i); !t.gone && t.ahead == 0 {
			return t
		}
	}
	return nil
}

// dueHeap has the tasks that came due, by how long they have been ready. A removed task stays in it and is marked as
// gone, so tasks do not have to know their positions.
type dueHeap = heaps.Of[*Task, byReady]

type byReady struct{}

func (byReady) Before(a, b *Task) bool {
	if a.ReadyAt != b.ReadyAt {
		return a.ReadyAt < b.ReadyAt
	}
	return a.Seq < b.Seq
}
func (byReady) Moved(*Task, int) {}
