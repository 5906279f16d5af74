package partition

import (
	"cmp"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Errand is a job that the runner does for as long as there are rows for it. It reads them from the store and acts
// through requests, like any other caller, so the partition keeps none of them in memory and never waits for it.
type Errand struct {
	Kind ErrandKind
	Lane rows.OutboxLane // for SendMessages
}

// ErrandKind says what an errand does.
type ErrandKind uint8

// The kinds of errands.
const (
	SendMessages  ErrandKind = iota // empties a lane of the outbox
	SweepReceipts                   // deletes the receipts that their sources no longer need
	TrimWaiting                     // enforces Bounds.DropAbove
	TrimDead                        // enforces Bounds.DeadCount
	ExpireDead                      // enforces Bounds.DeadAge
	MoveDead                        // moves dead tasks to the dead-letter queue
	FollowUp                        // tells dependents and parents what has become of a task
)

// NoNews is the value of CheckIn.From when no row has been added.
const NoNews = math.MaxUint64

type errands struct {
	// running has, for each errand, the lowest sequence number of a row that was added since it last checked in.
	running map[Errand]uint64
	begun   []Errand // in this turn
}

func (c *Partition) loadDuties(d rows.Duties) {
	c.alarm.at = cmp.Or(d.Alarm, rows.Never)
	// How far the last owner got is not stored, so each errand starts from the first row.
	for _, l := range d.Lanes {
		c.needErrand(Errand{SendMessages, l.OutboxLane}, 0)
	}
	if d.Receipts {
		c.needErrand(Errand{Kind: SweepReceipts}, 0)
	}
}

// needErrand notes a new row for an errand, and reports whether that begins the errand.
func (c *Partition) needErrand(e Errand, seq uint64) bool {
	// Two goroutines would act on the same rows. The one that is running learns of this row when it checks in.
	if low, ok := c.errands.running[e]; ok {
		c.errands.running[e] = min(low, seq)
		return false
	}
	if c.errands.running == nil {
		c.errands.running = map[Errand]uint64{}
	}
	c.errands.running[e] = seq
	c.errands.begun = append(c.errands.begun, e)
	return true
}

func (c *Partition) errandsDueAt() int64 {
	// This keeps the partition in memory, and makes the next owner continue at once after a crash.
	if len(c.errands.running) > 0 {
		return atOnce
	}
	return rows.Never
}

// CheckIn begins each round of an errand. When it is answered, a read sees all rows that were added before.
type CheckIn struct {
	Request
	Errand Errand
	// Idle says that the last round has found no rows.
	Idle bool
	// From is a result: no row that was added since the last CheckIn has a lower sequence number. It spares reads the
	// tombstones of earlier rows.
	From  uint64
	Ended bool // result
}

func (c *Partition) checkIn(r *CheckIn) {
	b := c.open()
	r.From, c.errands.running[r.Errand] = c.errands.running[r.Errand], NoNews
	// Only the partition can end an errand. A row may have been added after the read that found none, and nothing else
	// would pick it up.
	if r.Ended = r.Idle && r.From == NoNews; r.Ended {
		delete(c.errands.running, r.Errand)
		if r.Errand.Kind == SendMessages {
			// The row of a lane is what makes a new owner start sending, so it lasts exactly as long as the errand.
			b.DeleteLane(c.m.UID, r.Errand.Lane)
		}
	}
	c.answerOnceDurable(r)
}
