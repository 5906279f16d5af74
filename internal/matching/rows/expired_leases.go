package rows

import (
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Late is a row of the space late: the nonce of an expired lease. It exists until the task is leased again, is redriven
// or ends, and proves that a token is that of the task's last worker.
type Late uint64

// Append appends the stored form of l.
func (l Late) Append(b []byte) []byte { return binary.BigEndian.AppendUint64(b, uint64(l)) }

// FindLate returns the task of a token, if its lease has expired and was the last one.
func FindLate(v View, t routing.Token) (task StoredTask, ok bool, err error) {
	value, ok, err := v.Get(SpaceLate, appendSeqKey(nil, t.UID, t.Seq))
	// With another nonce, a later worker has had the task, and only that one may still complete it.
	if err != nil || !ok || len(value) != 8 || binary.BigEndian.Uint64(value) != t.Nonce {
		return task, false, err
	}
	f, ok, err := FindTask(v, t.UID, t.ID)
	// An id can be used again, so only the sequence number proves that this is the same task.
	return f.StoredTask, ok && !f.Gone && f.Seq == t.Seq && f.State != StoredLeased, err
}

// late discards what is of no use. Without the row, a task is merely delivered again.
func (c *checker) late(key, value []byte) {
	// A task that has outlived a lease is always deferred, so the backlog need not be searched.
	if len(key) != 16 || len(value) != 8 || c.bodyAt(deferred, LastSeq(key)) == nil {
		c.discard("the row leads to no task")
	}
}
