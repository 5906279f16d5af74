package partition

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// How scheduled tasks become ready: the timer index knows only their times, so when one comes due, its body is read from
// the store. The row in the timer index stays until the task is leased.

// FetchBodies asks for the bodies of tasks that came due. Of the requests in Work.Reads, it alone is exported, so that
// tests of the runner can let this read fail.
type FetchBodies struct {
	tasks []*upcomingTask
	bytes int // the read ends with the body that reaches this size
}

// fetchedBodies answers FetchBodies. bodies[i] is nil if the store has none. There are fewer bodies than tasks if
// they were too large.
type fetchedBodies struct {
	tasks  []*upcomingTask
	bodies [][]byte
}

func (e fetchedBodies) step(c *Partition) { c.gotBodies(e) }

// fetchTasks bounds the tasks of one FetchBodies.
const fetchTasks = 512

// promote starts to read the bodies of due tasks, as far as there is room for them.
func (c *Partition) promote() {
	var f FetchBodies
	// A few reads at a time are enough to keep the store busy.
	for c.roomForDue() && c.fetches < 4 {
		u := c.popDue()
		if u == nil {
			break
		}
		// Until the body is here, the task must be found by Remove, and counted as ready.
		c.fetching[u.seq] = u
		c.fetchBytes += int(u.size)
		f.tasks = append(f.tasks, u)
		if len(f.tasks) == fetchTasks {
			c.fetch(f)
			f = FetchBodies{}
		}
	}
	if len(f.tasks) > 0 {
		c.fetch(f)
	}
}

// timerWake leaves out tasks that are due and still here. They wait for room in memory, or for the batch that schedules
// them to be durable. Both come with an event.
func (c *Partition) timerWake() int64 {
	w := int64(rows.Never)
	if at, ok := c.delays.first(); ok && at > c.wall {
		w = min(at-c.wall, int64(maxSleep))
	}
	if at, ok := c.pauses.first(); ok && at-rows.OwnTime > c.time() {
		w = min(w, at-rows.OwnTime-c.time())
	}
	return w
}

// popDue takes the scheduled task that has been due for longest out of the timer index. It returns nil if there is none.
func (c *Partition) popDue() *upcomingTask {
	// The two indexes run on different clocks. Only on the wall clock can their times be compared.
	first, second := &c.pauses, &c.delays
	if a, ok := first.first(); !ok {
		first, second = second, first
	} else if b, ok := second.first(); ok && b < rows.WallTime(a, c.drift) {
		first, second = second, first
	}
	// The first one may be due and still have to wait until it is durable. It must not hold up the other index.
	if u := first.popDue(c.timerNow(first)); u != nil {
		return u
	}
	return second.popDue(c.timerNow(second))
}

// roomForDue reports whether more due tasks may be read into memory. They have room of their own, half as much as fresh
// ones: if they shared it, a backlog could keep retries out, or a storm of retries new tasks.
func (c *Partition) roomForDue() bool {
	return len(c.unfetched) == 0 && c.ready.dueCount()+len(c.fetching) < (c.limits.WindowTasks+1)/2 && c.fetchBytes < c.dueBytesLeft()
}

func (c *Partition) dueBytesLeft() int { return c.limits.WindowBytes/2 - c.ready.dueBytes }

// roomForUnfetched reports whether there are tasks whose bodies did not fit earlier, and room for one of them.
func (c *Partition) roomForUnfetched() bool { return len(c.unfetched) > 0 && c.dueBytesLeft() > 0 }

// planUnfetched reads these bodies. They are probably large, so one read at a time gets all the room.
func (c *Partition) planUnfetched() {
	if c.fetches > 0 || !c.roomForUnfetched() {
		return
	}
	slices.SortFunc(c.unfetched, func(a, b *upcomingTask) int {
		return cmp.Or(cmp.Compare(rows.WallTime(a.at, c.drift), rows.WallTime(b.at, c.drift)), cmp.Compare(a.seq, b.seq))
	})
	n := min(len(c.unfetched), fetchTasks)
	c.fetch(FetchBodies{tasks: slices.Clone(c.unfetched[:n])})
	c.unfetched = slices.Delete(c.unfetched, 0, n)
}

// unfetch drops the body of a task that came due, until there is room to read it again.
func (c *Partition) unfetch(t *task) {
	c.ready.removeDue(t.seq)
	u := &upcomingTask{at: t.dueAt, seq: t.seq, Scheduled: rows.Scheduled{Loc: t.loc, Admitted: !t.outside, Attempt: t.attempt, LastError: t.lastError}}
	c.fetching[t.seq], c.unfetched = u, append(c.unfetched, u)
}

func (c *Partition) fetch(f FetchBodies) {
	f.bytes = c.dueBytesLeft()
	c.fetches++
	c.reads = append(c.reads, f)
}

func (c *Partition) gotBodies(r fetchedBodies) {
	if !c.ended() {
		return
	}
	c.fetches--
	c.unfetched = append(c.unfetched, r.tasks[len(r.bodies):]...)
	for i, u := range r.tasks[:len(r.bodies)] {
		c.fetchBytes -= int(u.size)
		// The task was removed while its body was read.
		if c.fetching[u.seq] != u {
			continue
		}
		delete(c.fetching, u.seq)
		u.ready = true
		c.cameDue(u, c.currentBody(u.seq, r.bodies[i]), nil)
	}
}

// cameDue takes a due task to its key, and from there to the ready ones. f is the filter that has read it ahead, or nil.
func (c *Partition) cameDue(u *upcomingTask, body []byte, f *kindFilter) {
	t := &task{seq: u.seq, loc: u.Loc, readyAt: rows.WallTime(u.at, c.drift), dueAt: u.at, attempt: u.Attempt, lastError: u.LastError, body: body}
	if t.outside = !u.Admitted; f != nil {
		t.ahead = f.slot + 1
	}
	// Only this partition deletes bodies, so either its memory or the store is wrong. Ignoring that would lose a task
	// silently.
	if t.body == nil {
		panic("matching: scheduled task without a body in " + c.id.String())
	}
	if c.isSpent(t) {
		c.markUnleasedDead(t)
	} else if c.passesKey(t) {
		c.ready.pushDue(t)
	}
}

func (c *Partition) gotTimers(r timerRows) {
	if !c.ended() {
		return
	}
	// After the horizon went back, a read returns rows again that have been taken from the index in the meantime:
	// removed ones, whose deletion it may not have seen, and due ones, whose rows stay until they are leased.
	index := c.timersOf(r.after)
	readFrom := index.readFrom
	index.got(r, c.batches, func(k timerKey) bool {
		// A read that began when the deletion was durable does not return the row, unless it was written again since.
		if number, gone := c.removedScheduled[k]; gone && number > readFrom {
			return true
		}
		if t := c.ready.due[k.seq]; t != nil && t.dueAt == k.at {
			return true
		}
		u := c.fetching[k.seq]
		return u != nil && u.at == k.at
	})
	c.trimHidden()
	c.describeWaiting()
}

// timersOf returns the index for the clock that a time is on; see rows.OwnTime.
func (c *Partition) timersOf(at int64) *timerIndex {
	if at < 0 {
		return &c.pauses
	}
	return &c.delays
}

// timerNow returns the present on the clock of an index.
func (c *Partition) timerNow(s *timerIndex) int64 {
	if s == &c.pauses {
		return c.taskTime() + rows.OwnTime
	}
	return c.queue.At(c.wall)
}
