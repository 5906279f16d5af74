package rows

import (
	"cmp"
	"encoding/binary"
	"math"
)

// The space expiry orders the tasks that have a time to live by its end. The row of a task stays there until then, even
// if a worker has started the task, which most workers do: it costs less to find that out once than to delete the row
// with each first lease.

// PutExpiry writes the row of a task. at is in unix nanoseconds.
func (b *Batch) PutExpiry(uid uint64, at int64, seq uint64, id [16]byte) {
	k := b.Op(OpPut, SpaceExpiry)
	b.Args = AppendTimerKey(b.Args, uid, at, seq)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, FormatV1)
	b.Args = append(b.Args, id[:]...)
	b.EndValue(v)
}

// DeleteExpiries deletes all rows of a partition before a key.
func (b *Batch) DeleteExpiries(uid uint64, end []byte) {
	k := b.Op(OpDeleteRange, SpaceExpiry)
	b.Args = binary.BigEndian.AppendUint64(b.Args, uid)
	b.EndKey(k)
	// A range deletion carries its end key as its value. It leaves one tombstone however many rows it covers.
	v := b.BeginValue()
	b.Args = append(b.Args, end...)
	b.EndValue(v)
}

// Started reports whether a worker has had the task, after which its time to live no longer applies.
func (t *StoredTask) Started() bool {
	// Only such a task is scheduled on the partition's own clock; see OwnTime.
	if t.State == StoredHeld {
		return t.Held.At < 0
	}
	return t.State != StoredFresh && (t.State != StoredScheduled || t.At < 0)
}

// Expired are the tasks whose time to live is over.
type Expired struct {
	Tasks []ExpiredTask // those that no worker has started
	End   []byte        // the key behind the last row that was read; nil if there was none
	Next  int64         // the time of the first row that was not read, or math.MaxInt64
}

// ExpiredTask is a task with the end of its time to live, in unix nanoseconds.
type ExpiredTask struct {
	StoredTask
	ExpiresAt int64
}

// ExpiredTasks reads up to limit rows whose time has come by now, in unix nanoseconds.
func ExpiredTasks(v View, uid uint64, now int64, limit int) (Expired, error) {
	type row struct {
		seq uint64
		id  [16]byte
	}
	e := Expired{Next: math.MaxInt64}
	var found []row
	var bad error
	err := v.Scan(SpaceExpiry, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(key, value []byte) bool {
		if at := int64(binary.BigEndian.Uint64(key[8:])); at > now || len(found) >= limit {
			e.Next = at
			return false
		}
		if !validExpiry(value) {
			bad = Corrupt("expiry")
			return false
		}
		found = append(found, row{LastSeq(key), [16]byte(value[1:])})
		e.End = append(append(e.End[:0], key...), 0)
		return true
	})
	if err := cmp.Or(err, bad); err != nil {
		return e, err
	}
	for _, r := range found {
		f, ok, err := FindTask(v, uid, r.id)
		if err != nil {
			return e, err
		}
		// Another task may have the id by now, and a merged add may have moved the deadline.
		if at := f.Body.ExpiresAt; ok && !f.Gone && f.Seq == r.seq && !f.Started() && at != 0 && at <= now {
			e.Tasks = append(e.Tasks, ExpiredTask{f.StoredTask, at})
		}
	}
	return e, nil
}

func validExpiry(row []byte) bool { return len(row) == 1+16 && row[0] == FormatV1 }

// HasExpiries reports whether a task of a partition may have a deadline. A row can outlast its task.
func HasExpiries(v View, uid uint64) (bool, error) {
	at, err := firstExpiry(v, uid)
	return at != math.MaxInt64, err
}

// ExpiriesBy is HasExpiries for the deadlines up to a time, in unix nanoseconds.
func ExpiriesBy(v View, uid uint64, at int64) (bool, error) {
	first, err := firstExpiry(v, uid)
	return first <= at, err
}

// firstExpiry returns the time of the first row, or math.MaxInt64.
func firstExpiry(v View, uid uint64) (at int64, err error) {
	at = math.MaxInt64
	err = v.Scan(SpaceExpiry, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(key, _ []byte) bool {
		at = int64(binary.BigEndian.Uint64(key[8:]))
		// The keys are ordered by time, so the first is the earliest.
		return false
	})
	return at, err
}
