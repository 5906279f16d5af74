package ready

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The window has the fresh tasks that are handed out next. All later ones are only in the store.
//
// In the order of positions, every fresh task before readTo is in memory, with one exception: of a key with a rate
// limit, only as many tasks are as it may use soon. From the key's gap on, its tasks are only in the store as well.
// Polls that take only some kinds may have had further tasks read ahead; see kinds_ahead.go.
//
// A read of the store sees only what was durable when it began. So a task that is not in the window is kept in the
// overlay until it is durable and no earlier read is under way, and the result of every read is completed from there.
// Conversely, a read may return tasks that have left the backlog since; the partition says which, through Current.

// overlayTask is a fresh task outside the window that a read may miss.
type overlayTask struct {
	loc     rows.Location
	seq     uint64
	batch   uint64 // the batch that adds it
	readyAt int64
	body    []byte
}

// window says which fresh tasks are in memory. The tasks themselves are in the lanes.
type window struct {
	readTo rows.Position // EndPosition: the whole backlog is in memory
	// epoch changes when readTo goes back. A read that began before that is void: it does not cover what was left to
	// the store since.
	epoch uint64
	// readAfter is a batch that must be durable before the next read. It is set when readTo or a gap goes back, so that
	// a read does not return tasks that were handed out from memory before, and whose leases or deletions are still
	// under way.
	readAfter uint64
	reading   bool
	byGaps    bool // the last read was for keys with gaps
	overlay   []overlayTask
}

// AddFresh takes a task that the open batch puts into the backlog. key and weight are those in its body.
func (q *Queue) AddFresh(t Task, key []byte, weight float32, now turn.State) {
	// keepFresh would do the same. But with a large backlog this is the usual case, and here it costs no allocation.
	if !t.position().Before(q.win.readTo) && len(q.filters) == 0 {
		q.win.overlay = append(q.win.overlay, overlayTask{t.Loc, t.Seq, t.Batch, t.ReadyAt, t.Body})
		return
	}
	q.keepFresh(new(t), key, weight, now)
}

// keepFresh puts a fresh task that was added or read into the window, if it belongs there. Otherwise it is left to the
// store.
func (q *Queue) keepFresh(t *Task, key []byte, weight float32, now turn.State) {
	w := &q.win
	p := t.position()
	if q.ahead > 0 {
		if twin := q.findFresh(p, string(key)); twin != nil {
			q.dropAhead(twin)
		}
	}
	// Memory must have everything before readTo and nothing behind it, or a later task could be handed out before an
	// earlier one. So this is the first question.
	if !p.Before(w.readTo) {
		q.leaveToStore(t, now)
		return
	}
	// A full window takes a task only if others are behind it, which can leave in its place. Otherwise the window ends
	// here from now on. This comes before the limits of the key: a task that the window has no room for must not cost
	// the key a place.
	full := q.fresh >= q.limits.WindowTasks || q.bytes >= q.limits.WindowBytes
	if full && q.last.Before(p) {
		q.readBack(p, now)
		q.leaveToStore(t, now)
		return
	}
	k := q.share(t, t.Loc.Priority, key, weight)
	// Behind the gap, earlier tasks of the key are only in the store, and this one must not overtake them.
	if k.hasGap && !p.Before(k.gap) {
		q.leaveToStore(t, now)
		return
	}
	q.pushFresh(t)
	if (q.byCost || q.bucketOf(k) != nil) && k.fresh > q.room(k) {
		for n := k.fresh - q.room(k); n > 0; n-- {
			last := k.lastOf()
			q.setGap(k, last.position())
			q.win.readAfter = now.Newest
			q.dropTail(last)
			q.leaveToStore(last, now)
		}
	}
	q.Trim(now)
}

// Trim evicts tasks if the window has grown too large.
func (q *Queue) Trim(now turn.State) {
	// An eviction sorts all tasks in memory. The slack lets it remove many at a time.
	slack := q.limits.WindowTasks / 8
	if q.fresh > q.limits.WindowTasks+slack || q.bytes > q.limits.WindowBytes+q.limits.WindowBytes/8 {
		q.evict(now)
	}
}

// leaveToStore keeps a task out of the window.
func (q *Queue) leaveToStore(t *Task, now turn.State) {
	// Every read that begins from now on finds a durable task. A read under way may not bring it, but then readTo or
	// the gap of its key is before the task, and another read will follow.
	if t.Batch > now.Durable {
		q.win.overlay = append(q.win.overlay, overlayTask{t.Loc, t.Seq, t.Batch, t.ReadyAt, t.Body})
	}
	q.missedFresh(t)
}

// evict makes room by leaving the last tasks to the store.
func (q *Queue) evict(now turn.State) {
	for _, t := range q.cutTail(q.limits.WindowTasks, q.limits.WindowBytes) {
		if p := t.position(); p.Before(q.win.readTo) {
			q.readBack(p, now)
		}
		q.leaveToStore(t, now)
	}
}

// readBack moves readTo to an earlier position.
func (q *Queue) readBack(p rows.Position, now turn.State) {
	w := &q.win
	w.readTo, w.readAfter = p, now.Newest
	w.epoch++
	// Reading on from readTo finds the tasks of all keys, so a gap behind it has no meaning any more.
	for k := range q.gaps {
		if !k.gap.Before(p) {
			q.noGap(k)
		}
	}
}

// Durable takes the number of the newest batch that is durable, and forgets the tasks that every read from now on finds.
func (q *Queue) Durable(durable uint64) {
	// A read under way may have begun before they were durable.
	if !q.win.reading && len(q.win.overlay) > 0 {
		q.win.overlay = slices.DeleteFunc(q.win.overlay, func(t overlayTask) bool { return t.batch <= durable })
	}
}

// setGap records that the tasks of a key are only in the store from a position on.
func (q *Queue) setGap(k *keyQueue, p rows.Position) {
	if q.gaps == nil {
		q.gaps, q.wantsRefill = map[*keyQueue]struct{}{}, map[*keyQueue]struct{}{}
	}
	k.hasGap, k.gap = true, p
	q.gaps[k] = struct{}{}
	q.updateRefill(k)
}

func (q *Queue) noGap(k *keyQueue) {
	k.hasGap = false
	delete(q.gaps, k)
	delete(q.wantsRefill, k)
}

// updateRefill updates whether a key with a gap wants more tasks from the store.
func (q *Queue) updateRefill(k *keyQueue) {
	// Waiting until half of them are gone makes each read worth its while.
	if k.fresh < (min(q.room(k), gapRoom)+1)/2 {
		q.wantsRefill[k] = struct{}{}
	} else {
		delete(q.wantsRefill, k)
	}
}

// cutTail removes the fresh tasks with the latest positions until no more than the given number and size are left. It
// returns them in the order of their positions.
func (q *Queue) cutTail(tasks, bytes int) []*Task {
	all := make([]*Task, 0, q.fresh)
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				if t := k.at(n); !t.gone && t.ahead == 0 {
					all = append(all, t)
				}
			}
		})
	}
	slices.SortFunc(all, func(a, b *Task) int { return a.position().Compare(b.position()) })
	// One task always stays, or a task that is larger than the window could never be handed out.
	n := len(all)
	for sum := q.bytes; n > 1 && (n > tasks || sum > bytes); n-- {
		sum -= all[n-1].Size()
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
func (q *Queue) dropTail(t *Task) {
	k := t.queue
	for k.at(k.count - 1).gone {
		k.dropLast()
	}
	k.remove(t)
	q.leftFresh(t)
	q.refresh(k)
}

// Low returns a lower bound of the passes of the fresh tasks of a priority. Scans of the backlog start there. A bound
// that is too low loses nothing; the scan only has to skip more tombstones. One that is too high would lose tasks.
func (q *Queue) Low(priority uint8) uint64 {
	// Tasks to come are behind the virtual time; see AssignPass.
	low := q.Base(priority) + 1
	switch to := q.win.readTo; {
	case to.Priority < priority:
		// Nothing of this priority has been read yet, so the bound stays as it is.
		low = min(low, q.meta.Priorities[priority].Low)
	case to.Priority == priority:
		// From here on, tasks may be only in the store.
		low = min(low, to.Pass)
	}
	q.lanes[priority].each(func(k *keyQueue) {
		if t := k.first(); t != nil {
			low = min(low, t.Loc.Pass)
		}
		if k.hasGap {
			low = min(low, k.gap.Pass)
		}
	})
	return low
}
