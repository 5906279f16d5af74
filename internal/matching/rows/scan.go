package rows

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// ScanBacklog calls fn with the tasks of the backlog in the order of their positions, starting at from, until fn
// returns false. lows are lower bounds of the passes in each priority, or zero; see priorityMeta. body is valid during
// fn, and its fixed fields can be read without further checks.
func ScanBacklog(v View, uid uint64, from Position, lows *[MaxPriority + 1]uint64, fn func(p Position, body []byte) bool) error {
	done := false
	// Tasks leave the backlog at the front of each priority, and every deleted row leaves a tombstone that a scan has
	// to skip until the store compacts it. One scan over everything would pass the tombstones of all priorities.
	// Starting anew at the low mark of each avoids them.
	for priority := max(from.Priority, 1); priority <= MaxPriority && !done; priority++ {
		begin := Position{Priority: priority, Pass: max(lows[priority], 1)}
		if priority == from.Priority && begin.Before(from) {
			begin = from
		}
		err := scanPriority(v, uid, begin, false, func(p Position, body []byte) bool {
			// Once fn has had enough, the remaining priorities must not be scanned either.
			done = !fn(p, body)
			return !done
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scanPriority is ScanBacklog for the rest of one priority, from begin on, or from its end back to begin.
func scanPriority(v View, uid uint64, begin Position, reverse bool, fn func(p Position, body []byte) bool) error {
	var bad error
	from := appendBacklogKey(nil, uid, begin.Priority, begin.Pass, begin.Seq)
	to := append(binary.BigEndian.AppendUint64(nil, uid), begin.Priority+1)
	err := v.Scan(SpaceBacklog, from, to, reverse, func(key, value []byte) bool {
		p, ok := backlogPosition(key)
		if !ok {
			bad = Corrupt("key in the backlog")
			return false
		}
		// This is for callers, which go on to read fields at fixed offsets.
		if _, bad = BodyID(value); bad != nil {
			return false
		}
		return fn(p, value)
	})
	return cmp.Or(err, bad)
}

// DeadTasks returns up to limit dead tasks in the order of their sequence numbers, starting at from. next is where the
// next page starts, or 0 if there is none. The page also ends once it has reached maxBytes.
func DeadTasks(v View, uid, from uint64, limit, maxBytes int) (out []Found, next uint64, err error) {
	type row struct {
		seq uint64
		DeadRow
	}
	var rows []row
	var bad error
	err = v.Scan(SpaceDead, appendSeqKey(nil, uid, from), UIDEnd(uid), false, func(key, value []byte) bool {
		r := row{seq: LastSeq(key)}
		// The page is full, but only a further row shows that there is another page.
		if len(rows) >= limit {
			next = r.seq
			return false
		}
		if bad = r.decode(value); bad != nil {
			return false
		}
		rows = append(rows, r)
		return true
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return nil, 0, err
	}
	// Users see dead tasks with their payload, and a redrive or purge needs the id, which is only in the body.
	v = ReadAhead(v, len(rows), func(v View, i int) { _, _ = rows[i].task(v, uid, rows[i].seq) })
	size := 0
	for _, r := range rows {
		if size >= maxBytes {
			return out, r.seq, nil
		}
		f, err := r.task(v, uid, r.seq)
		if err != nil {
			return nil, 0, err
		}
		out = append(out, f)
		size += f.Size + len(f.LastError)
	}
	return out, next, nil
}

// DeadSince is a dead task, by its sequence number, with the time of its death in unix nanoseconds.
type DeadSince struct {
	At  int64
	Seq uint64
}

// LongestDead returns up to limit tasks that have been dead longest, in that order.
func LongestDead(v View, uid uint64, limit int) ([]DeadSince, error) {
	compare := func(a, b DeadSince) int { return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Seq, b.Seq)) }
	var all []DeadSince
	var bad error
	err := v.Scan(SpaceDead, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(key, value []byte) bool {
		var d DeadRow
		if bad = d.decode(value); bad != nil {
			return false
		}
		all = append(all, DeadSince{d.DeadAt, LastSeq(key)})
		// The rows are in the order in which the tasks were added, so all of them have to be looked at. Memory stays
		// bounded, and the cost of sorting is constant for each row.
		if len(all) >= 2*max(limit, 512) {
			slices.SortFunc(all, compare)
			all = all[:limit]
		}
		return true
	})
	slices.SortFunc(all, compare)
	return all[:min(len(all), limit)], cmp.Or(err, bad)
}

// DeadBySeq returns those of some tasks that have been dead ever since they were listed.
func DeadBySeq(v View, uid uint64, tasks []DeadSince) ([]StoredTask, error) {
	v = ReadAhead(v, len(tasks), func(v View, i int) { _, _, _ = findDead(v, uid, tasks[i].Seq) })
	out := make([]StoredTask, 0, len(tasks))
	for _, t := range tasks {
		// The task may have been redriven or removed after it was listed.
		if f, ok, err := findDead(v, uid, t.Seq); err != nil {
			return nil, err
		} else if ok && f.DeadAt == t.At {
			out = append(out, f.StoredTask)
		}
	}
	return out, nil
}

func findDead(v View, uid, seq uint64) (f Found, ok bool, err error) {
	value, ok, err := v.Get(SpaceDead, appendSeqKey(nil, uid, seq))
	if err != nil || !ok {
		return f, false, err
	}
	var d DeadRow
	if err := d.decode(value); err != nil {
		return f, false, err
	}
	f, err = d.task(v, uid, seq)
	return f, err == nil, err
}

// task reads the rest of a dead task.
func (d *DeadRow) task(v View, uid, seq uint64) (Found, error) {
	f := Found{StoredTask: StoredTask{Seq: seq, Loc: d.Loc, State: StoredDead, ErrorSize: len(d.LastError), Attempt: d.Attempt, Cause: d.Cause},
		LastError: d.LastError, DeadAt: d.DeadAt}
	ok, err := f.fillBody(v, uid)
	if err == nil && !ok {
		// Both rows are deleted in one batch and read from one snapshot, so this cannot be a race.
		err = Corrupt("dead task without a body")
	}
	return f, err
}

// FindAgain reads all of a task that was found before. ok is false if it has ended or is leased, or if it was dead and
// no longer is.
func FindAgain(v View, uid uint64, t *StoredTask) (f Found, ok bool, err error) {
	// Dead tasks are moved by the thousand, and in a cluster each read can be a round trip.
	if t.State == StoredDead {
		return findDead(v, uid, t.Seq)
	}
	f, ok, err = FindTask(v, uid, t.ID)
	return f, ok && !f.Gone && f.Seq == t.Seq && f.State != StoredLeased, err
}

// WaitingTasks returns up to limit tasks that wait for a worker, their time or other tasks, with sequence numbers below before:
// first held ones, then fresh ones, then scheduled ones. m is the partition's meta row in the same view.
func WaitingTasks(v View, m *Meta, before uint64, limit int) ([]StoredTask, error) {
	// A caller removes what it gets and calls again until there is nothing left, so it does not matter that the
	// schedule is not reached before the backlog is empty.
	// Held tasks come first, because removing the others would release them.
	tasks, err := waitingHeld(v, m.UID, 0, before, limit, nil)
	if err == nil && len(tasks) < limit {
		tasks, err = waitingFresh(v, m, before, limit, tasks)
	}
	if err != nil || len(tasks) >= limit {
		return tasks, err
	}
	return waitingScheduled(v, m.UID, before, limit, tasks)
}

// lows returns the low marks for ScanBacklog.
func (m *Meta) lows() *[MaxPriority + 1]uint64 {
	var lows [MaxPriority + 1]uint64
	for i := range lows {
		lows[i] = m.Priorities[i].Low
	}
	return &lows
}

func waitingFresh(v View, m *Meta, before uint64, limit int, tasks []StoredTask) ([]StoredTask, error) {
	// A purge calls this again for each chunk that it has deleted. Without the low marks, each call would skip the
	// tombstones of all previous ones.
	var bad error
	err := ScanBacklog(v, m.UID, Position{}, m.lows(), func(p Position, body []byte) bool {
		// A purge that also took the tasks added since it began would never end in a busy queue. The backlog is not
		// ordered by sequence number, so a newer task does not end the scan.
		if p.Seq >= before {
			return true
		}
		// The body stays in the backlog during the first lease, but a leased task is not waiting.
		var leased bool
		if _, leased, bad = v.Get(SpaceLeases, appendSeqKey(nil, m.UID, p.Seq)); bad != nil || leased {
			return bad == nil
		}
		t := StoredTask{Seq: p.Seq, Loc: Location{Priority: p.Priority, Pass: p.Pass}, State: StoredFresh, AddedAt: BodyAddedAt(body), Size: len(body)}
		t.ID, bad = BodyID(body)
		_, key, _ := BodyShare(body)
		t.Key, t.Ties = string(key), BodyTies(body)
		tasks = append(tasks, t)
		return bad == nil && len(tasks) < limit
	})
	return tasks, cmp.Or(err, bad)
}

// waitingScheduled appends scheduled tasks to tasks.
func waitingScheduled(v View, uid, before uint64, limit int, tasks []StoredTask) ([]StoredTask, error) {
	var bad error
	err := v.Scan(SpaceTimers, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(key, value []byte) bool {
		t := StoredTask{Seq: LastSeq(key), State: StoredScheduled, At: int64(binary.BigEndian.Uint64(key[8:]))}
		if t.Seq >= before {
			return true
		}
		var s Scheduled
		if bad = s.Decode(value); bad != nil {
			return false
		}
		// Removing a task also changes the row of its id, but the timer index knows tasks only by sequence number. The id
		// is in the body.
		t.Loc, t.ErrorSize, t.Attempt, t.Admitted = s.Loc, len(s.LastError), s.Attempt, s.Admitted
		if _, bad = t.readBody(v, uid); bad != nil {
			return false
		}
		tasks = append(tasks, t)
		return len(tasks) < limit
	})
	return tasks, cmp.Or(err, bad)
}
