package ready

import (
	"container/heap"
	"iter"
	"maps"
	"math/bits"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Queue has the ready tasks that are in memory: for each priority, the fairness keys in the order of their virtual
// times, and for each key its tasks. Finding the next task takes time logarithmic in the number of keys.
//
// Fairness is self-clocked fair queueing (Golestani, 1994). Each task has a finish tag, its pass, which is one
// increment behind the later one of the key's last tag and the virtual time. The smallest tag goes first, and the
// virtual time is the tag of the task that was handed out last.
//
// A key that has used up its rate is set aside until it has a token again. So however many tasks wait for a limit, none
// of them is looked at for each match.
type Queue struct {
	meta   *rows.Meta
	limits Limits
	win    window
	passes passBook

	lanes    [rows.MaxPriority + 1]lane
	busy     uint8       // a bit for each priority whose heap is not empty
	blocked  blockedHeap // keys that have used up their rates, of all priorities
	rates    rates
	limit    Limit                   // nil: none
	buckets  map[string]*tokenBucket // of keys; the priorities of a key share one
	usedUp   usedUpKeys
	borrower *borrower        // nil unless the tokens of keys come from the root
	due      map[uint64]*Task // the tasks that came due, by sequence number
	// gaps has the keys of which some tasks are only in the store, and wantsRefill those of them that could use more
	// than are here.
	gaps, wantsRefill map[*keyQueue]struct{}
	// filters is indexed by their slots, and has nil for a free one; see kinds.go.
	filters   []*filter
	searching aheadRounds
	// ahead and aheadBytes are for the fresh tasks that filters have read. They do not count in fresh and bytes.
	ahead, aheadBytes int
	// sharesSlots says that the queue has a concurrency limit.
	sharesSlots bool
	// byCost says that it has a named limit; see flows.go.
	byCost bool
	// allDemandedUntil is for polls that take all kinds, and newDemand says that a list has come into demand; see
	// kinds_limits.go.
	allDemandedUntil int64
	newDemand        bool
	demandRound      uint64 // counts the calls of BeginDemand

	now, since  int64 // monotonic clock: the present, and when the partition was loaded
	fresh       int   // fresh tasks, and their size
	bytes       int
	dueBytes    int           // size of the tasks that came due
	last        rows.Position // no fresh task here is behind this
	keys        int           // number of key queues
	pruneAt     int           // the number at which to look for unused ones
	lastHead    Head          // the result of the last search, which holds until headUntil
	headUntil   int64
	servedUntil int64 // busyFor after the last task was handed out
}

// Limits bound the memory of a Queue. They are fields of partition.Limits.
type Limits struct{ WindowTasks, WindowBytes, FairnessKeys, Keys int }

// Limit is the rate limit of the whole queue.
type Limit interface {
	// Ready reports whether a task may be started, and if not, when one may be, on the monotonic clock.
	Ready(now int64) (ok bool, at int64)
	// Use counts a task that Ready has let pass.
	Use()
}

// Load continues from what the store has. The queue reads meta from now on, and keeps the last passes there. now is the
// monotonic clock, and ahead is how far the partition's own time is ahead of that.
func (q *Queue) Load(meta *rows.Meta, limits Limits, now, ahead int64, from *rows.Loaded) {
	*q = Queue{meta: meta, limits: limits, now: now, since: now, due: map[uint64]*Task{}, pruneAt: 1024}
	q.rates.version = 1
	q.usedUp = usedUpKeys{from.Limit.Keys, ahead}
	for i := range meta.Priorities {
		q.lanes[i].base = meta.Priorities[i].Base
	}
	// With an empty backlog there is nothing to read. New tasks then go directly into memory, and can be handed out in
	// the write that adds them.
	if meta.Counts.Fresh == 0 {
		q.win.readTo = rows.EndPosition
	}
	q.passes.load(limits.FairnessKeys, from.Passes, q.Base)
}

// Advance sets the monotonic clock.
func (q *Queue) Advance(now int64) { q.now = now }

// SetLimit applies the rate limit of the whole queue; nil means none.
func (q *Queue) SetLimit(l Limit) { q.limit = l }

// Len returns the number of tasks in memory.
func (q *Queue) Len() int { return q.fresh + q.ahead + len(q.due) }

// Bytes returns their size.
func (q *Queue) Bytes() int { return q.bytes + q.aheadBytes + q.dueBytes }

// Keys returns the number of fairness keys in memory, counted once for each of their priorities.
func (q *Queue) Keys() int { return q.keys }

// DueRoom is what is left for tasks that come due. They have room of their own, half as much as fresh ones: if they shared it,
// a backlog could keep retries out, or a storm of retries new tasks.
func (q *Queue) DueRoom() timers.Room {
	return timers.Room{Tasks: (q.limits.WindowTasks+1)/2 - len(q.due), Bytes: q.limits.WindowBytes/2 - q.dueBytes}
}

// DueCount returns how many of the tasks came due.
func (q *Queue) DueCount() int { return len(q.due) }

// DueCountOf is DueCount for one priority.
func (q *Queue) DueCountOf(priority uint8) int { return q.lanes[priority].due }

// Due returns a task that came due, or nil if it is not here.
func (q *Queue) Due(seq uint64) *Task { return q.due[seq] }

// DueTasks yields the tasks that came due, in no particular order.
func (q *Queue) DueTasks() iter.Seq[*Task] { return maps.Values(q.due) }

// HasDue reports whether a task is here that came due at a time.
func (q *Queue) HasDue(at int64, seq uint64) bool {
	t := q.due[seq]
	return t != nil && t.DueAt == at
}

// EachDue yields the time and the attempts of each task that came due.
func (q *Queue) EachDue(yield func(at int64, attempt int32) bool) {
	for _, t := range q.due {
		if !yield(t.DueAt, t.Attempt) {
			return
		}
	}
}

// pushFresh adds a fresh task whose queue was set by share.
func (q *Queue) pushFresh(t *Task) {
	k := t.queue
	k.insert(t)
	k.fresh++
	q.fresh++
	q.bytes += t.Size()
	if k.hasGap {
		q.updateRefill(k)
	}
	if p := t.position(); q.last.Before(p) {
		q.last = p
	}
	q.tellFilters(t)
	q.refresh(k)
}

// PushDue adds a task that came due.
func (q *Queue) PushDue(t *Task) {
	priority, key, weight := rows.BodyShare(t.Body)
	k := q.share(t, priority, key, weight)
	heap.Push(&k.due, t)
	q.due[t.Seq] = t
	q.lanes[k.priority].due++
	q.dueBytes += t.Size()
	if t.ahead != 0 {
		q.countAhead(t, 1)
	}
	q.tellFilters(t)
	q.refresh(k)
}

// share sets the queue of a task and what the task costs its key.
func (q *Queue) share(t *Task, priority uint8, key []byte, weight float32) *keyQueue {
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

// Peek returns the next task that may be handed out, or nil.
func (q *Queue) Peek() *Task {
	if q.AtLimit() {
		return nil
	}
	return q.Next()
}

// AtLimit reports whether the limit of the whole queue lets no task pass now.
func (q *Queue) AtLimit() bool {
	if q.limit == nil {
		return false
	}
	ok, _ := q.limit.Ready(q.now)
	return !ok
}

// Next is Peek without the limit of the whole queue.
func (q *Queue) Next() *Task {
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

// LimitedUntil returns when a rate limit will let the next task pass. ok is false if none is in the way.
func (q *Queue) LimitedUntil() (at int64, ok bool) {
	if q.Len() == 0 {
		return 0, false
	}
	// If all keys wait for their own limits, the first of these matters.
	if q.limit != nil && (q.busy != 0 || len(q.blocked) == 0) {
		if ready, at := q.limit.Ready(q.now); !ready {
			return at, true
		}
	}
	if len(q.blocked) > 0 {
		return q.blocked[0].until, true
	}
	return 0, false
}

// Pop removes t, which must be the result of the last Peek or NextFor, or have passed MayPop. served says that it is handed out, and not dropped
// because its time to live is over: only then does it cost its key a turn and a token.
func (q *Queue) Pop(t *Task, served bool) {
	k := t.queue
	if served {
		// The virtual time never goes back, or new tasks would get positions ahead of those that are waiting.
		l, pass := &q.lanes[k.priority], k.next
		if t.Seq != k.nextSeq {
			pass = q.passOf(t)
		}
		l.base = max(l.base, pass)
		k.served, q.servedUntil = pass, q.now+busyFor
		if q.limit != nil {
			q.limit.Use()
		}
		if k.bucket != nil {
			k.bucket.take()
		}
	}
	if t.DueAt != 0 {
		heap.Remove(&k.due, slices.Index(k.due, t))
		q.leftDue(t)
	} else {
		k.remove(t)
		q.leftFresh(t)
	}
	q.refresh(k)
}

// Charge takes the tokens and the turn for a task that is handed out without having been ready. It reports whether the
// rate limits allow that.
func (q *Queue) Charge(t *Task) bool {
	priority, key, weight := rows.BodyShare(t.Body)
	k := q.share(t, priority, key, weight)
	if b := q.bucketOf(k); b != nil {
		if ok, _ := b.ready(q.now); !ok {
			return false
		}
	}
	if q.limit != nil {
		if ok, _ := q.limit.Ready(q.now); !ok {
			return false
		}
		q.limit.Use()
	}
	// The key's token is taken only now, so that it is not lost when the queue's limit refuses the task.
	if k.bucket != nil {
		k.bucket.take()
	}
	// Without this, a fairness key would get a whole run for the price of one turn.
	k.served = max(k.served, q.lanes[priority].base) + uint64(t.inc)
	q.refresh(k)
	return true
}

// leftDue and leftFresh update the counts for a task that is no longer here.

func (q *Queue) leftDue(t *Task) {
	delete(q.due, t.Seq)
	q.lanes[t.queue.priority].due--
	q.dueBytes -= t.Size()
	if t.ahead != 0 {
		q.countAhead(t, -1)
	}
}

func (q *Queue) leftFresh(t *Task) {
	if t.ahead != 0 {
		q.countAhead(t, -1)
		return
	}
	t.queue.fresh--
	q.fresh--
	q.bytes -= t.Size()
	if t.queue.hasGap {
		q.updateRefill(t.queue)
	}
}

// RemoveFresh removes a fresh task. It returns nil if the task is not here.
func (q *Queue) RemoveFresh(p rows.Position, key string) *Task {
	t := q.findFresh(p, key)
	if t != nil {
		t.gone = true
		q.leftFresh(t)
		q.refresh(t.queue)
	}
	return t
}

func (q *Queue) findFresh(p rows.Position, key string) *Task {
	k := q.lanes[p.Priority].find(key)
	// A task that is only in the store may be of a key that has no queue here.
	if k == nil {
		return nil
	}
	i := k.index(p)
	if i == k.count {
		return nil
	}
	t := k.at(i)
	if t.Seq != p.Seq || t.gone {
		return nil
	}
	return t
}

// RemoveDue removes a task that came due. It returns nil if the task is not here.
func (q *Queue) RemoveDue(seq uint64) *Task {
	t := q.due[seq]
	if t == nil {
		return nil
	}
	t.gone = true
	q.leftDue(t)
	q.refresh(t.queue)
	return t
}

// ReplaceBody changes the body of a task, if it is here.
func (q *Queue) ReplaceBody(stored *rows.StoredTask, body []byte) {
	t, bytes := q.due[stored.Seq], &q.dueBytes
	if stored.State == rows.StoredFresh {
		t, bytes = q.findFresh(stored.Loc.Position(stored.Seq), stored.Key), &q.bytes
	}
	if t == nil {
		return
	}
	if t.ahead == 0 || t.DueAt != 0 {
		*bytes += len(body) - len(t.Body)
	}
	if t.ahead != 0 {
		q.countAhead(t, -1)
		defer q.countAhead(t, 1)
	}
	// The old bytes are not overwritten, because a batch may still refer to them.
	t.Body = body
	q.tellFilters(t)
}

// Lingering visits the tasks that have been ready since a time of the wall clock, in no particular order.
func (q *Queue) Lingering(since int64, visit func(*Task)) {
	consider := func(t *Task) {
		if !t.gone && t.ReadyAt <= since {
			visit(t)
		}
	}
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				consider(k.at(n))
			}
		})
	}
	for _, t := range q.due {
		consider(t)
	}
}

// Oldest returns the ReadyAt of the next task that may be handed out, or 0.
func (q *Queue) Oldest() int64 {
	if t := q.Peek(); t != nil {
		return t.ReadyAt
	}
	return 0
}

// WaitingSince returns the earliest ReadyAt of the tasks of a priority, even of those that wait for a rate limit, or 0.
func (q *Queue) WaitingSince(priority uint8) (at int64) {
	q.lanes[priority].each(func(k *keyQueue) {
		if t := k.peek(); t != nil && (at == 0 || t.ReadyAt < at) {
			at = t.ReadyAt
		}
	})
	return at
}
