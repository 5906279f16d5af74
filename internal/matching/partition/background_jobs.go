package partition

import (
	"cmp"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Job is background work that the runner does for as long as there are rows for it. It reads them from the store and acts
// through requests, like any other caller, so the partition keeps none of them in memory and never waits for it.
type Job struct {
	Kind   JobKind
	Stream rows.OutboxStream // for SendMessages
	// Operation is the ID of the operation, for RunOperation.
	Operation string
}

// JobKind says what a background job does.
type JobKind uint8

// The kinds of jobs.
const (
	SendMessages      JobKind = iota // empties a stream of the outbox
	SweepReceipts                    // deletes the receipts that their sources no longer need
	TrimWaiting                      // enforces Bounds.DropAbove
	TrimDead                         // enforces Bounds.DeadCount
	ExpireDead                       // enforces Bounds.DeadAge
	MoveDead                         // moves dead tasks to the dead-letter queue
	FollowUp                         // tells dependents and parents what has become of a task
	RunOperation                     // has the partitions carry out an operation of this root
	ForgetKept                       // removes results and completed tasks whose time is over
	FireJournalTimers                // ends waits, and tidies up after tasks with journals
	VerifyWatches                    // finds out whether outdated tasks really have dependents
	Withdraw                         // withdraws the failure handlers of redriven tasks
)

// NoNews is the value of CheckIn.From when no row has been added.
const NoNews = math.MaxUint64

type jobs struct {
	// running has, for each job, the lowest sequence number of a row that was added since it last checked in.
	running map[Job]uint64
	begun   []Job // in this turn
}

func (c *Partition) loadPendingWork(d rows.PendingWork) {
	c.alarm.at = cmp.Or(d.Alarm, rows.Never)
	// How far the last owner got is not stored, so each job starts from the first row.
	for _, l := range d.Streams {
		c.needJob(Job{Kind: SendMessages, Stream: l.OutboxStream}, 0)
	}
	for _, id := range d.Operations {
		c.needJob(Job{Kind: RunOperation, Operation: id}, 0)
	}
	if d.Withdrawals {
		c.needJob(Job{Kind: Withdraw}, 0)
	}
	if d.Receipts {
		c.needJob(Job{Kind: SweepReceipts}, 0)
	}
}

// needJob notes a new row for a background job, and reports whether that begins the job.
func (c *Partition) needJob(e Job, seq uint64) bool {
	// Two goroutines would act on the same rows. The one that is running learns of this row when it checks in.
	if low, ok := c.jobs.running[e]; ok {
		c.jobs.running[e] = min(low, seq)
		return false
	}
	if c.jobs.running == nil {
		c.jobs.running = map[Job]uint64{}
	}
	c.jobs.running[e] = seq
	c.jobs.begun = append(c.jobs.begun, e)
	return true
}

func (c *Partition) jobsDueAt() int64 {
	// This keeps the partition in memory, and makes the next owner continue at once after a crash.
	if len(c.jobs.running) > 0 || c.withdrawals.nextAt != 0 {
		return atOnce
	}
	return rows.Never
}

// CheckIn begins each round of a background job. When it is answered, a read sees all rows that were added before.
type CheckIn struct {
	Request
	Job Job
	// Idle says that the last round has found no rows.
	Idle bool
	// From is a result: no row that was added since the last CheckIn has a lower sequence number. It spares reads the
	// tombstones of earlier rows.
	From  uint64
	Ended bool // result
}

func (r *CheckIn) step(c *Partition) { c.checkIn(r) }

func (c *Partition) checkIn(r *CheckIn) {
	b := c.open()
	r.From, c.jobs.running[r.Job] = c.jobs.running[r.Job], NoNews
	// Only the partition can end a background job. A row may have been added after the read that found none, and nothing else
	// would pick it up.
	if r.Ended = r.Idle && r.From == NoNews; r.Ended {
		delete(c.jobs.running, r.Job)
		if r.Job.Kind == SendMessages {
			// The row of a stream is what makes a new owner start sending, so it lasts exactly as long as the job.
			b.DeleteStream(c.m.UID, r.Job.Stream)
		}
	}
	c.answerOnceDurable(r)
}
