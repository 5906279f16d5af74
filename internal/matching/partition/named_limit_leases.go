package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/permits"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What running tasks tell a named limit, and what they ask of it.

// shortestTake leaves the limit's owner the time to answer a call that does not want to wait.
const shortestTake = 500 * time.Millisecond

// TakeCost waits until the limit has room for a further call of a leased task.
type TakeCost struct {
	Request
	Seq, Nonce uint64
	Cost       map[string]float64
	Wait       time.Duration
	// These are results. Taken is false if the lease has ended. Futile is as in permits.Take.
	Taken, Futile, NoLimit bool
}

func (r *TakeCost) step(c *Partition) {
	l := c.leases.bySeq[r.Seq]
	if r.NoLimit = c.queue.NamedLimit == ""; r.NoLimit || l == nil || l.Nonce != r.Nonce {
		r.Taken = r.NoLimit
		c.answerNow(r, nil)
		return
	}
	if !l.charge.Of(c.gate) {
		l.charge = c.gate.Adopt(l.seq)
	}
	l.charge.Take(c.now, &permits.Take{Cost: r.Cost, Until: c.now + int64(max(r.Wait, shortestTake)), Caller: r})
}

// answerTakes answers those that have ended, or all.
func (c *Partition) answerTakes(all bool) {
	for _, r := range c.endedTakes(all) {
		c.answerNow(r, nil)
	}
}

func (c *Partition) endedTakes(all bool) (requests []AnyRequest) {
	if c.gate == nil {
		return nil
	}
	for _, t := range c.gate.EndedTakes(all) {
		r := t.Caller.(*TakeCost)
		r.Taken = t.Taken
		r.Futile = t.Futile
		requests = append(requests, r)
	}
	return requests
}

// CorrectCost says what the last call of a leased task has really cost.
type CorrectCost struct {
	Request
	Seq, Nonce uint64
	Cost       map[string]float64
	// Corrected is a result. It is false if the partition does not know what the call was charged.
	Corrected bool
}

func (r *CorrectCost) step(c *Partition) {
	if l := c.leases.bySeq[r.Seq]; l != nil && l.Nonce == r.Nonce && l.charge.Of(c.gate) {
		r.Corrected = l.charge.Correct(c.now, r.Cost)
	}
	c.answerNow(r, nil)
}

// noteFailure tells the breaker of an attempt that is about to end with an error.
func (c *Partition) noteFailure(l *heldLease) {
	l.charge.Failed(func() *asks.Candidate {
		return &asks.Candidate{
			ID: l.ID[:], Kind: []byte(l.taskKind()), Age: c.wall - l.AddedAt, Retry: l.Attempt > 1, LastAttempt: lastAttempt(l.Attempt, c.maxAttempts(l)),
		}
	})
}

// noteBackoff has a failed task woken if its failure turns out to be part of an outage. u may be nil.
func (c *Partition) noteBackoff(l *heldLease, u *timers.Timer) {
	if u == nil || !l.charge.Of(c.gate) || l.Constraints.Has(rows.FlagWithdrawn) {
		return
	}
	task := rows.StoredTask{Seq: l.seq, ID: l.ID, Loc: u.Loc, State: rows.StoredScheduled, At: u.At, Attempt: u.Attempt, Constraints: l.Constraints}
	c.gate.BackedOff(permits.Backoff{Task: task, LastError: u.LastError, FailedAt: c.now, Until: u.At - rows.OwnTime - c.ahead})
}

// endBackoff makes a task due that has not changed since it failed.
func (c *Partition) endBackoff(b permits.Backoff) {
	if !c.frozen() {
		c.startAt(c.open(), &b.Task, c.timerTimes()[timers.Pauses], rows.Scheduled{Attempt: b.Task.Attempt, LastError: b.LastError})
	}
}
