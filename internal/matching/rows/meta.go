package rows

import (
	"fmt"
	"time"
)

// Meta is the meta row of a partition. Every batch ends with a new version of it, so after a crash it agrees exactly
// with the other rows.
type Meta struct {
	// UID is a random number that is chosen when the partition is first loaded. All its other rows have it in their
	// keys.
	UID uint64
	// RangeID is incremented by each owner that loads the partition. The store refuses the batches of older owners.
	RangeID uint64
	// Batch is the number of the last batch under this range id. The store accepts only the next number.
	Batch uint64
	// NextSeq is the sequence number of the next task, from 1 on.
	NextSeq uint64
	// LastAdded is the AddedAt of the last task, in unix nanoseconds. It keeps these times from running backwards
	// when another owner, with another clock, takes over.
	LastAdded int64
	Counts    Counts
	// Timers is stored only while there are scheduled tasks. Without any, its counts are 0 wherever the marks are.
	Timers TimerCounts
	// Bytes is the size of the bodies and last errors of all tasks, of schedules and of unique windows.
	// What earlier versions have stored may be missing.
	Bytes      int64
	Priorities [MaxPriority + 1]priorityMeta
	// Used has bit p set if Priorities[p] has ever been counted. The other priorities are not written, which keeps
	// a row short that is part of every batch.
	Used byte
	// FirstLetter is the sequence number of the first dead letter that has arrived, or 0. Only later tasks can have an
	// error without having failed here, so a search for errors skips the backlog of partitions without one.
	FirstLetter uint64
	// WorkedAt is set only beside FirstLetter. It is when a worker last took a dead letter, in unix nanoseconds, or 0. Once
	// a worker has taken any other task it is Never, which is later than any time.
	WorkedAt int64
	Spared   Spared
	// Tagged says that the row is stored in its last version, which needs feature.ExtensibleRows. Only that version
	// has Extensions: those of its tagged fields that have no field here.
	Tagged     bool
	Extensions Extensions
}

// lettersWorkedFor is how long a partition counts as having workers after one takes a dead letter. It may only have been
// someone inspecting it.
const lettersWorkedFor = int64(time.Hour)

// Use says what a partition, or a queue, is used for.
type Use struct {
	// Letters says that dead letters have arrived. Worked says that a worker has taken one lately, or another task ever.
	Letters, Worked bool
}

// Use returns what the partition is used for at a time in unix nanoseconds.
func (m *Meta) Use(now int64) Use {
	if m.FirstLetter != 0 {
		return Use{Letters: true, Worked: m.Counts.Leased > 0 || m.WorkedAt != 0 && m.WorkedAt > now-lettersWorkedFor}
	}
	u := Use{Worked: m.Counts.Leased > 0}
	for i := range m.Priorities {
		// Only handing out a task advances the virtual time.
		u.Worked = u.Worked || m.Priorities[i].Base != 0
	}
	return u
}

// NoteLetter records that a dead letter has arrived.
func (m *Meta) NoteLetter(seq uint64) {
	if m.FirstLetter != 0 {
		return
	}
	if m.Use(0).Worked {
		m.WorkedAt = Never
	}
	m.FirstLetter = seq
}

// NoteLease records that a worker has taken the task with this body.
func (m *Meta) NoteLease(body []byte, now int64) {
	if m.FirstLetter == 0 || m.WorkedAt == Never {
		return
	}
	var b Body
	if m.WorkedAt = Never; b.Decode(body) == nil && b.IsLetter() {
		m.WorkedAt = now
	}
}

// Add adds the use of another partition of the same queue.
func (u *Use) Add(o Use) { u.Letters, u.Worked = u.Letters || o.Letters, u.Worked || o.Worked }

// OnlyLetters reports whether the queue only stores dead letters, and has no workers.
func (u Use) OnlyLetters() bool { return u.Letters && !u.Worked }

// priorityMeta is the part of the meta row that belongs to one priority.
type priorityMeta struct {
	Fresh int64 // tasks in the backlog without a lease
	// Base is the virtual time that the priority has reached. Last is the pass of the last task that was added without
	// a fairness key; those of other keys have rows of their own in passes.
	Base, Last uint64
	// Low is a lower bound of the passes of fresh tasks. Scans of the backlog start there, so that they do not have to
	// skip the tombstones of everything that was handed out before.
	Low uint64
}

// Counts are numbers of tasks by the rows that they have.
type Counts struct {
	Fresh     int64 // in the backlog without a lease, over all priorities
	Scheduled int64 // in the timer index, whether their time has come or not
	Leased    int64
	Dead      int64
	Held      int64
}

// Tasks returns the number of all tasks, dead ones included.
func (c Counts) Tasks() int64 { return c.Fresh + c.Scheduled + c.Leased + c.Dead + c.Held }

// Waiting returns the number of tasks that are neither leased nor dead.
func (c Counts) Waiting() int64 { return c.Fresh + c.Scheduled + c.Held }

func (c Counts) String() string {
	return fmt.Sprintf("%d fresh, %d scheduled, %d held, %d leased and %d dead tasks", c.Fresh, c.Scheduled, c.Held, c.Leased, c.Dead)
}

// Count adds n, which may be negative, to the number of fresh tasks of a priority.
func (m *Meta) Count(priority uint8, n int64) {
	m.Counts.Fresh += n
	m.Priorities[priority].Fresh += n
	// The bit stays set when the last task has left. If the virtual time started again from 0, keys whose rows in
	// passes are from before would have to wait until it caught up with them.
	m.Used |= 1 << priority
}

// Young reports whether the ids of ended tasks may still be needed to recognise a repeated add. A partition that is
// no longer used must keep its rows for that long. now is in unix nanoseconds.
func (m *Meta) Young(now int64) bool { return m.LastAdded > 0 && now-m.LastAdded < DedupWindow }

// NewMeta returns the meta row of a new partition. Sequence numbers start at 1, so that 0 can mean "none".
func NewMeta(uid uint64) Meta { return Meta{UID: uid, NextSeq: 1} }
