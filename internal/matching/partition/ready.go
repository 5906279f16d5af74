package partition

import (
	"container/heap"
	"math/bits"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/readahead"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// task is a ready task in memory.
type task struct {
	seq uint64
	loc rows.Location
	// readyAt decides the order among the tasks of one key. It is on the wall clock, in unix nanoseconds.
	readyAt int64
	// dueAt is the task's time in the timer index, or 0 for a fresh task. It is negative if a worker had the task before;
	// see rows.OwnTime.
	dueAt     int64
	attempt   int32  // attempts so far
	gone      bool   // removed; heaps and rings drop it when they come across it
	outside   bool   // it has yet to pass the gate of its key
	ahead     uint8  // 1 + the slot of the filter that has read it ahead, or 0; see kinds_ahead.go
	refused   uint32 // a bit for each filter that is known not to take it
	inc       uint32 // by how much it advances the virtual time of its key
	lastError string
	body      []byte // as stored
	batch     uint64 // the batch that adds it; 0 if it was read
	queue     *keyQueue
}

func (t *task) position() rows.Position { return t.loc.Position(t.seq) }

// taskOverhead is roughly what a task takes in memory besides its body, in bytes.
const taskOverhead = 192

func (t *task) size() int { return len(t.body) + taskOverhead }

// readyQueue has the ready tasks that are in memory: for each priority, the fairness keys in the order of their virtual
// times, and for each key its tasks. Finding the next task takes time logarithmic in the number of keys.
//
// Fairness is self-clocked fair queueing (Golestani, 1994). Each task has a finish tag, its pass, which is one
// increment behind the later one of the key's last tag and the virtual time. The smallest tag goes first, and the
// virtual time is the tag of the task that was handed out last.
//
// A key that has used up its rate is set aside until it has a token again. So however many tasks wait for a limit, none
// of them is looked at for each match.
type readyQueue struct {
	lanes    [rows.MaxPriority + 1]lane
	busy     uint8       // a bit for each priority whose heap is not empty
	blocked  blockedHeap // keys that have used up their rates, of all priorities
	rates    rates
	limit    *queueLimit             // nil: none
	buckets  map[string]*tokenBucket // of keys; the priorities of a key share one
	usedUp   usedUpKeys
	borrower *borrower        // nil unless the tokens of keys come from the root
	due      map[uint64]*task // the tasks that came due, by sequence number
	// gaps has the keys of which some tasks are only in the store, and wantsRefill those of them that could use more
	// than are here.
	gaps, wantsRefill map[*keyQueue]struct{}
	// filters is indexed by their slots, and has nil for a free one; see kinds.go.
	filters []*kindFilter
	window  readahead.Size // of which the filters get their shares
	// ahead and aheadBytes are for the fresh tasks that filters have read. They do not count in fresh and bytes.
	ahead, aheadBytes int
	// allDemandedUntil is for polls that take all kinds, and newDemand says that a list has come into demand; see
	// kinds_limits.go.
	allDemandedUntil int64
	newDemand        bool
	demandRound      uint64 // counts the calls of noteDemand

	now, since  int64 // monotonic clock: the present, and when the partition was loaded
	fresh       int   // fresh tasks, and their size
	bytes       int
	dueBytes    int           // size of the tasks that came due
	last        rows.Position // no fresh task here is behind this
	keys        int           // number of key queues
	pruneAt     int           // the number at which to look for unused ones
	lastHead    head          // the result of the last search, which holds until headUntil
	headUntil   int64
	servedUntil int64 // busyFor after the last task was handed out
}

// lane has the tasks of one priority.
type lane struct {
	base  uint64    // virtual time
	plain *keyQueue // of tasks without a fairness key
	keys  map[string]*keyQueue
	heap  laneHeap // those that have tasks and are not set aside
	due   int      // number of tasks that came due
}

func (q *readyQueue) init(now int64, window readahead.Size) {
	q.window = window
	q.now, q.since = now, now
	q.due = map[uint64]*task{}
	q.pruneAt = 1024
	q.rates.version = 1
}

func (q *readyQueue) len() int { return q.fresh + q.ahead + len(q.due) }

func (q *readyQueue) dueCount() int { return len(q.due) }

// hasDue reports whether a task is here that came due at a time.
func (q *readyQueue) hasDue(at int64, seq uint64) bool {
	t := q.due[seq]
	return t != nil && t.dueAt == at
}

// eachDue yields the time and the attempts of each task that came due.
func (q *readyQueue) eachDue(yield func(at int64, attempt int32) bool) {
	for _, t := range q.due {
		if !yield(t.dueAt, t.attempt) {
			return
		}
	}
}

// queueOf returns the queue of a key, which it makes if there is none. key may alias a body.
func (q *readyQueue) queueOf(priority uint8, key []byte) *keyQueue {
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
func (q *readyQueue) prune() {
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

// pushFresh adds a fresh task whose queue was set by share.
func (q *readyQueue) pushFresh(t *task) {
	k := t.queue
	k.insert(t)
	k.fresh++
	q.fresh++
	q.bytes += t.size()
	if k.hasGap {
		q.updateRefill(k)
	}
	if p := t.position(); q.last.Before(p) {
		q.last = p
	}
	q.tellFilters(t)
	q.refresh(k)
}

// pushDue adds a task that came due.
func (q *readyQueue) pushDue(t *task) {
	priority, key, weight := rows.BodyShare(t.body)
	k := q.share(t, priority, key, weight)
	heap.Push(&k.due, t)
	q.due[t.seq] = t
	q.lanes[k.priority].due++
	q.dueBytes += t.size()
	if t.ahead != 0 {
		q.countAhead(t, 1)
	}
	q.tellFilters(t)
	q.refresh(k)
}

// share sets the queue of a task and what the task costs its key.
func (q *readyQueue) share(t *task, priority uint8, key []byte, weight float32) *keyQueue {
	k := q.queueOf(priority, key)
	w := float64(weight)
	if w != 1 || len(q.rates.Keys) > 0 {
		w = q.rates.weight(k.key, weight)
	}
	// The rate limit of a key is multiplied by its weight, so its bucket has to be looked up again.
	if w != k.weight {
		k.weight, k.rated = w, 0
	}
	t.queue, t.inc = k, rows.UnitPass
	if w != 1 {
		t.inc = uint32(rows.PassIncrement(w))
	}
	return k
}

// refresh puts a key where its next task belongs. It must be called after every change of the key's first task.
func (q *readyQueue) refresh(k *keyQueue) {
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
	k.next, k.nextSeq = q.passOf(t), t.seq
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
func (q *readyQueue) passOf(t *task) uint64 {
	k := t.queue
	if t.dueAt != 0 {
		// A task that came due has no pass. It takes the next turn of its key.
		return max(k.served, q.lanes[k.priority].base) + uint64(t.inc)
	}
	// A fresh task got its pass when it was added. Since then, tasks that came due may have taken turns of its key.
	return max(t.loc.Pass, k.served+uint64(t.inc))
}

func (q *readyQueue) noteBusy(priority uint8) {
	if len(q.lanes[priority].heap) == 0 {
		q.busy &^= 1 << priority
	}
}

// peek returns the next task that may be handed out, or nil.
func (q *readyQueue) peek() *task {
	if q.atLimit() {
		return nil
	}
	return q.next()
}

// atLimit reports whether the limit of the whole queue lets no task pass now.
func (q *readyQueue) atLimit() bool {
	if q.limit == nil {
		return false
	}
	ok, _ := q.limit.ready(q.now)
	return !ok
}

// next is peek without the limit of the whole queue.
func (q *readyQueue) next() *task {
	for len(q.blocked) > 0 && q.blocked[0].until <= q.now {
		q.unblock(q.blocked[0])
	}
	for q.busy != 0 {
		if k := q.lanes[bits.TrailingZeros8(q.busy)].heap[0]; !q.setAside(k) {
			return k.peek()
		}
	}
	return nil
}

// setAside sets a key aside if it has used up its rate, and reports whether it did. Its tasks must not hold up those of
// other keys, nor those of lower priorities.
func (q *readyQueue) setAside(k *keyQueue) bool {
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
func (q *readyQueue) unblock(k *keyQueue) {
	q.leaveBlocked(k)
	// The key continues from the present virtual time. Otherwise it would get all the turns at once that it could not
	// take while it was set aside.
	k.served = max(k.served, q.lanes[k.priority].base)
	q.refresh(k)
}

// leaveBlocked takes a key from those that are set aside. Filters have not searched its tasks while it was there.
func (q *readyQueue) leaveBlocked(k *keyQueue) {
	heap.Remove(&q.blocked, k.bpos)
	for f := range q.eachFilter {
		f.empty = false
	}
}

// limitedUntil returns when a rate limit will let the next task pass. ok is false if none is in the way.
func (q *readyQueue) limitedUntil() (at int64, ok bool) {
	if q.len() == 0 {
		return 0, false
	}
	// If all keys wait for their own limits, the first of these matters.
	if q.limit != nil && (q.busy != 0 || len(q.blocked) == 0) {
		if ready, at := q.limit.ready(q.now); !ready {
			return at, true
		}
	}
	if len(q.blocked) > 0 {
		return q.blocked[0].until, true
	}
	return 0, false
}

// pop removes t, which must be the result of the last peek or search. served says that it is handed out, and not dropped
// because its time to live is over: only then does it cost its key a turn and a token.
func (q *readyQueue) pop(t *task, served bool) {
	k := t.queue
	if served {
		// The virtual time never goes back, or new tasks would get positions ahead of those that are waiting.
		l, pass := &q.lanes[k.priority], k.next
		if t.seq != k.nextSeq {
			pass = q.passOf(t)
		}
		l.base = max(l.base, pass)
		k.served, q.servedUntil = pass, q.now+busyFor
		if q.limit != nil {
			q.limit.use()
		}
		if k.bucket != nil {
			k.bucket.take()
		}
	}
	if t.dueAt != 0 {
		heap.Remove(&k.due, slices.Index(k.due, t))
		q.leftDue(t)
	} else {
		k.remove(t)
		q.leftFresh(t)
	}
	q.refresh(k)
}

// leftDue and leftFresh update the counts for a task that is no longer here.

func (q *readyQueue) leftDue(t *task) {
	delete(q.due, t.seq)
	q.lanes[t.queue.priority].due--
	q.dueBytes -= t.size()
	if t.ahead != 0 {
		q.countAhead(t, -1)
	}
}

func (q *readyQueue) leftFresh(t *task) {
	if t.ahead != 0 {
		q.countAhead(t, -1)
		return
	}
	t.queue.fresh--
	q.fresh--
	q.bytes -= t.size()
	if t.queue.hasGap {
		q.updateRefill(t.queue)
	}
}

// setGap records that the tasks of a key are only in the store from a position on.
func (q *readyQueue) setGap(k *keyQueue, p rows.Position) {
	if q.gaps == nil {
		q.gaps, q.wantsRefill = map[*keyQueue]struct{}{}, map[*keyQueue]struct{}{}
	}
	k.hasGap, k.gap = true, p
	q.gaps[k] = struct{}{}
	q.updateRefill(k)
}

func (q *readyQueue) noGap(k *keyQueue) {
	k.hasGap = false
	delete(q.gaps, k)
	delete(q.wantsRefill, k)
}

// updateRefill updates whether a key with a gap wants more tasks from the store.
func (q *readyQueue) updateRefill(k *keyQueue) {
	// Waiting until half of them are gone makes each read worth its while.
	if k.fresh < (min(q.room(k), gapRoom)+1)/2 {
		q.wantsRefill[k] = struct{}{}
	} else {
		delete(q.wantsRefill, k)
	}
}

// removeFresh removes a fresh task. It returns nil if the task is not here.
func (q *readyQueue) removeFresh(p rows.Position, key string) *task {
	t := q.findFresh(p, key)
	if t != nil {
		t.gone = true
		q.leftFresh(t)
		q.refresh(t.queue)
	}
	return t
}

func (q *readyQueue) findFresh(p rows.Position, key string) *task {
	l := &q.lanes[p.Priority]
	k := l.plain
	if key != "" {
		k = l.keys[key]
	}
	// A task that is only in the store may be of a key that has no queue here.
	if k == nil {
		return nil
	}
	i := k.index(p)
	if i == k.count {
		return nil
	}
	t := k.at(i)
	if t.seq != p.Seq || t.gone {
		return nil
	}
	return t
}

// removeDue removes a task that came due. It returns nil if the task is not here.
func (q *readyQueue) removeDue(seq uint64) *task {
	t := q.due[seq]
	if t == nil {
		return nil
	}
	t.gone = true
	q.leftDue(t)
	q.refresh(t.queue)
	return t
}

// evict removes the fresh tasks with the latest positions until no more than the given number and size are left. It
// returns them in the order of their positions.
func (q *readyQueue) evict(tasks, bytes int) []*task {
	all := make([]*task, 0, q.fresh)
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				if t := k.at(n); !t.gone && t.ahead == 0 {
					all = append(all, t)
				}
			}
		})
	}
	slices.SortFunc(all, func(a, b *task) int { return a.position().Compare(b.position()) })
	// One task always stays, or a task that is larger than the window could never be handed out.
	n := len(all)
	for sum := q.bytes; n > 1 && (n > tasks || sum > bytes); n-- {
		sum -= all[n-1].size()
	}
	// Going backwards, each task is the last one of its key when its turn comes.
	for _, t := range slices.Backward(all[n:]) {
		q.dropTail(t)
	}
	q.last = rows.Position{}
	if n > 0 {
		q.last = all[n-1].position()
	}
	return all[n:]
}

// dropTail removes a task that is the last one of its key in the window.
func (q *readyQueue) dropTail(t *task) {
	k := t.queue
	for k.at(k.count - 1).gone {
		k.dropLast()
	}
	k.remove(t)
	q.leftFresh(t)
	q.refresh(k)
}

// oldest returns the readyAt of the next task that may be handed out, or 0.
func (q *readyQueue) oldest() int64 {
	if t := q.peek(); t != nil {
		return t.readyAt
	}
	return 0
}

// waitingSince returns the earliest readyAt of the tasks of a priority, even of those that wait for a rate limit, or 0.
func (l *lane) waitingSince() (at int64) {
	l.each(func(k *keyQueue) {
		if t := k.peek(); t != nil && (at == 0 || t.readyAt < at) {
			at = t.readyAt
		}
	})
	return at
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
