package ready

import (
	"container/heap"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
)

// lane has the tasks of one priority.
type lane struct {
	base  uint64    // virtual time
	plain *keyQueue // of tasks without a fairness key
	keys  map[string]*keyQueue
	heap  laneHeap // those that have tasks and are not set aside
	due   int      // number of tasks that came due
}

// queueOf returns the queue of a key, which it makes if there is none. key may alias a body.
func (q *Queue) queueOf(priority uint8, key []byte) *keyQueue {
	l := &q.lanes[priority]
	// Most tasks have no key, and this spares them the map.
	if len(key) == 0 {
		if l.plain == nil {
			l.plain = &keyQueue{priority: priority, pos: -1, bpos: -1}
			q.keys++
		}
		return l.plain
	}
	k := l.keys[string(key)]
	if k == nil {
		if q.keys >= q.pruneAt {
			q.prune()
		}
		if l.keys == nil {
			l.keys = map[string]*keyQueue{}
		}
		k = &keyQueue{key: string(key), priority: priority, pos: -1, bpos: -1}
		l.keys[k.key] = k
		q.keys++
	}
	return k
}

// find returns the queue of a key, or nil.
func (l *lane) find(key string) *keyQueue {
	if key == "" {
		return l.plain
	}
	return l.keys[key]
}

// each calls fn for all key queues of a priority.
func (l *lane) each(fn func(*keyQueue)) {
	if l.plain != nil {
		fn(l.plain)
	}
	for _, k := range l.keys {
		fn(k)
	}
}

// prune drops the queues and buckets of keys that are no longer in use.
func (q *Queue) prune() {
	for i := range q.lanes {
		l := &q.lanes[i]
		for key, k := range l.keys {
			// An empty queue still matters if the key is ahead of the virtual time or has used some of its rate. A new
			// queue would give it another turn, or another token.
			if k.pos < 0 && k.bpos < 0 && !k.hasGap && k.served <= l.base && (k.bucket == nil || k.bucket.full(q.now)) {
				delete(l.keys, key)
				q.keys--
			}
		}
	}
	for key, b := range q.buckets {
		used := false
		for i := range q.lanes {
			l := &q.lanes[i]
			used = used || l.keys[key] != nil || key == "" && l.plain != nil
		}
		if !used && b.full(q.now) {
			delete(q.buckets, key)
		}
	}
	// Doubling keeps the cost for each new key constant, even if all of them are in use.
	q.pruneAt = max(1024, 2*q.keys)
}

// refresh puts a key where its next task belongs. It must be called after every change of the key's first task.
func (q *Queue) refresh(k *keyQueue) {
	t := k.peek()
	l := &q.lanes[k.priority]
	switch {
	case t == nil:
		if k.pos >= 0 {
			heap.Remove(&l.heap, k.pos)
			q.noteBusy(k.priority)
		}
		if k.bpos >= 0 {
			heap.Remove(&q.blocked, k.bpos)
		}
		return
	case k.bpos >= 0:
		// While the key is set aside, its order does not matter. unblock calls this again.
		return
	}
	k.next, k.nextSeq = q.passOf(t), t.Seq
	switch {
	case k.pos >= 0 && len(l.heap) == 1: // as in a queue without fairness keys
		return
	case k.pos >= 0:
		heap.Fix(&l.heap, k.pos)
		return
	}
	heap.Push(&l.heap, k)
	q.busy |= 1 << k.priority
}

// passOf returns the pass at which a task is handed out if it is the next one of its key.
func (q *Queue) passOf(t *Task) uint64 {
	k := t.queue
	if t.DueAt != 0 {
		// A task that came due has no pass. It takes the next turn of its key.
		return max(k.served, q.lanes[k.priority].base) + uint64(t.inc)
	}
	// A fresh task got its pass when it was added. Since then, tasks that came due may have taken turns of its key.
	return max(t.Loc.Pass, k.served+uint64(t.inc))
}

func (q *Queue) noteBusy(priority uint8) {
	if len(q.lanes[priority].heap) == 0 {
		q.busy &^= 1 << priority
	}
}

// setAside sets a key aside if it has used up its rate, and reports whether it did. Its tasks must not hold up those of
// other keys, nor those of lower priorities.
func (q *Queue) setAside(k *keyQueue) bool {
	b := q.bucketOf(k)
	if b == nil {
		return false
	}
	ok, at := b.ready(q.now)
	if ok {
		return false
	}
	k.until = at
	heap.Remove(&q.lanes[k.priority].heap, k.pos)
	q.noteBusy(k.priority)
	heap.Push(&q.blocked, k)
	q.wantLoan(k)
	return true
}

// unblock lets a key take part again.
func (q *Queue) unblock(k *keyQueue) {
	q.leaveBlocked(k)
	// The key continues from the present virtual time. Otherwise it would get all the turns at once that it could not
	// take while it was set aside.
	k.served = max(k.served, q.lanes[k.priority].base)
	q.refresh(k)
}

// leaveBlocked takes a key from those that are set aside. Filters have not searched its tasks while it was there.
func (q *Queue) leaveBlocked(k *keyQueue) {
	heap.Remove(&q.blocked, k.bpos)
	for f := range q.eachFilter {
		f.empty = false
	}
}

// laneHeap has the keys of a priority, by the pass of their next tasks.
type laneHeap = heaps.Of[*keyQueue, byPass]

type byPass struct{}

func (byPass) Before(a, b *keyQueue) bool {
	if a.next != b.next {
		return a.next < b.next
	}
	return a.nextSeq < b.nextSeq
}
func (byPass) Moved(k *keyQueue, pos int) { k.pos = pos }

// blockedHeap has the keys that have used up their rates, by when they have a token again.
type blockedHeap = heaps.Of[*keyQueue, byToken]

type byToken struct{}

func (byToken) Before(a, b *keyQueue) bool { return a.until < b.until }
func (byToken) Moved(k *keyQueue, pos int) { k.bpos = pos }
