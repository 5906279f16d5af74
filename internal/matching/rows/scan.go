package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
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

// lows returns the low marks for ScanBacklog.
func (m *Meta) lows() *[MaxPriority + 1]uint64 {
	var lows [MaxPriority + 1]uint64
	for i := range lows {
		lows[i] = m.Priorities[i].Low
	}
	return &lows
}

// Selection asks for a page of tasks to change or list. It cannot select ended tasks.
type Selection struct {
	Sources
	// From and Before bound the sequence numbers. From does not apply to fresh tasks, which are in the order of delivery.
	From, Before uint64
	Limit        int
	// BodyBytes, unless it is 0, asks for the Body of the tasks that are not fresh. The page ends once it has that many bytes.
	BodyBytes int
	// SkipBlocked leaves out the tasks that are held Aside.
	SkipBlocked bool
}

// Read returns the fresh tasks first, and then the others by sequence number. next is the From of the
// following page, or 0 if there is none. m is the meta row in the same view.
func (s Selection) Read(v View, m *Meta) (tasks []Found, next uint64, err error) {
	fresh := Walk{Sources: Sources{Fresh: s.Fresh}, MaxTasks: math.MaxInt, MaxEffort: math.MaxInt}
	others := fresh
	others.Sources, others.From = s.Sources, binary.BigEndian.AppendUint64(Cursor{sectionOthers}, s.From)
	visit := func(e *Entry) (goOn bool, err error) {
		if e.Seq >= s.Before {
			return e.State == StoredFresh, nil // Only the backlog can have older tasks behind this one.
		}
		if len(tasks) >= s.Limit {
			next = e.Seq
			return false, nil
		}
		if ok, err := e.ReadState(); !ok || err != nil || s.SkipBlocked && e.Held.Aside() {
			return true, err
		}
		if e.State == StoredFresh {
			if err := e.ReadHead(); err != nil {
				return false, err
			}
			_, key, _ := BodyShare(e.body)
			e.Key, e.Constraints = string(key), BodyConstraints(e.body)
		}
		tasks = append(tasks, e.Found)
		return true, nil
	}
	if _, err = fresh.Run(v, m, visit); err == nil && next == 0 {
		_, err = others.Run(v, m, visit)
	}
	if err != nil {
		return nil, 0, err
	}
	// In a cluster, each body that is read by itself is a round trip.
	v = ReadAhead(v, len(tasks), func(v View, i int) {
		if t := &tasks[i]; t.State != StoredFresh {
			_, _, _ = v.Get(t.Loc.Space(), t.Loc.AppendBodyKey(nil, m.UID, t.Seq))
		}
	})
	size := 0
	for i := range tasks {
		t := &tasks[i]
		if t.State == StoredFresh {
			continue
		}
		if s.BodyBytes > 0 && size >= s.BodyBytes {
			return tasks[:i], t.Seq, nil
		}
		body, err := t.readBody(v, m.UID)
		if err == nil && s.BodyBytes > 0 {
			err = t.Body.Decode(bytes.Clone(body))
		}
		if err != nil {
			return nil, 0, err
		}
		size += t.Size + t.ErrorSize
	}
	return tasks, next, nil
}

// Stored returns the part of each task that a partition needs to change it.
func Stored(found []Found) []StoredTask {
	tasks := make([]StoredTask, len(found))
	for i := range found {
		tasks[i] = found[i].StoredTask
	}
	return tasks
}
