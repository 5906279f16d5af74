package timers

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The timer index knows only the times of tasks, so when one comes due, its body is read from the store.

const (
	// fetchTasks bounds the tasks of one Fetch.
	fetchTasks = 512
	// maxFetches are enough to keep the store busy.
	maxFetches = 4
)

// Room is how many more due tasks the partition can keep ready, and how many bytes of them.
type Room struct{ Tasks, Bytes int }

// Fetch asks for the bodies of tasks that came due.
type Fetch struct {
	tasks []*Timer
	bytes int // the read ends with the body that reaches this size
}

// Bodies answers Fetch.
type Bodies struct {
	tasks []*Timer
	// bodies[i] is nil if the store has none. There are fewer bodies than tasks if they were too large.
	bodies [][]byte
}

// Run reads the bodies.
func (r Fetch) Run(v rows.View, uid uint64) (Bodies, error) {
	out := Bodies{tasks: r.tasks, bodies: make([][]byte, len(r.tasks))}
	var mem rows.Arena
	var key []byte
	for i, u := range r.tasks {
		key = u.Loc.AppendBodyKey(key[:0], uid, u.Seq)
		value, ok, err := v.Get(u.Loc.Space(), key)
		if err != nil {
			return out, err
		}
		// A task may have been removed since the request. Only Fetched can tell that from a body that is lost.
		if !ok {
			continue
		}
		// The partition reads fields of the body without further checks.
		if _, err := rows.BodyID(value); err != nil {
			return out, err
		}
		out.bodies[i] = mem.Copy(value)
		r.bytes -= len(value)
		if r.bytes <= 0 {
			out.bodies = out.bodies[:i+1]
			break
		}
	}
	return out, nil
}

// Fits reports whether more due tasks may be read into a room.
func (t *Table) Fits(room Room) bool {
	return len(t.unfetched) == 0 && len(t.fetching) < room.Tasks && t.fetchBytes < room.Bytes
}

// Promote returns the next read of the bodies of due tasks, if there are some and they fit. drift is as for rows.WallTime.
func (t *Table) Promote(now Times, drift int64, room Room) (f Fetch, ok bool) {
	for t.Fits(room) && t.fetches < maxFetches && len(f.tasks) < fetchTasks {
		u := t.popDue(now, drift)
		if u == nil {
			break
		}
		// Until the body is here, the task must be found by Forget, and counted as ready.
		t.fetching[u.Seq] = u
		t.fetchBytes += int(u.Size)
		f.tasks = append(f.tasks, u)
	}
	if len(f.tasks) == 0 {
		return f, false
	}
	f.bytes = room.Bytes
	t.fetches++
	return f, true
}

// popDue takes the timer that has been due for longest out of its index. It returns nil if there is none.
func (t *Table) popDue(now Times, drift int64) *Timer {
	// The two indexes run on different clocks. Only on the wall clock can their times be compared.
	first, second := Pauses, Delays
	if pause, ok := t.First(Pauses); !ok {
		first, second = second, first
	} else if delay, ok := t.First(Delays); ok && delay < rows.WallTime(pause, drift) {
		first, second = second, first
	}
	// The first one may be due and still have to wait until it is durable. It must not hold up the other index.
	if u := t.indexes[first].popDue(now[first]); u != nil {
		return u
	}
	return t.indexes[second].popDue(now[second])
}

// Fetched takes the result of a Fetch, and passes each task on to the partition. A body is nil if the store has lost it.
func (t *Table) Fetched(r Bodies, cameDue func(u *Timer, body []byte)) {
	t.fetches--
	t.unfetched = append(t.unfetched, r.tasks[len(r.bodies):]...)
	for i, u := range r.tasks[:len(r.bodies)] {
		t.fetchBytes -= int(u.Size)
		// The task was removed while its body was read.
		if t.fetching[u.Seq] != u {
			continue
		}
		delete(t.fetching, u.Seq)
		u.ready = true
		cameDue(u, r.bodies[i])
	}
}

// Unfetch takes back a task that came due and whose body has been dropped, until there is room to read it again.
func (t *Table) Unfetch(u *Timer) {
	t.fetching[u.Seq] = u
	t.unfetched = append(t.unfetched, u)
}

// CanRefetch reports whether there are tasks whose bodies did not fit earlier, and room for one of them.
func (t *Table) CanRefetch(room Room) bool { return len(t.unfetched) > 0 && room.Bytes > 0 }

// Refetch returns the next read of these bodies. They are probably large, so one read at a time gets all the room.
func (t *Table) Refetch(drift int64, room Room) (f Fetch, ok bool) {
	if t.fetches > 0 || !t.CanRefetch(room) {
		return f, false
	}
	slices.SortFunc(t.unfetched, func(a, b *Timer) int {
		return cmp.Or(cmp.Compare(rows.WallTime(a.At, drift), rows.WallTime(b.At, drift)), cmp.Compare(a.Seq, b.Seq))
	})
	n := min(len(t.unfetched), fetchTasks)
	f = Fetch{tasks: slices.Clone(t.unfetched[:n]), bytes: room.Bytes}
	t.unfetched = slices.Delete(t.unfetched, 0, n)
	t.fetches++
	return f, true
}

// Fetching reports whether a Fetch is under way.
func (t *Table) Fetching() bool { return t.fetches > 0 }

// MayBring reports whether a Fetch under way may return the body of a task.
func (t *Table) MayBring(seq uint64) bool { return t.fetches > 0 && t.fetching[seq] != nil }

// WithoutBody returns how many tasks came due and wait for their bodies.
func (t *Table) WithoutBody() int { return len(t.fetching) }
