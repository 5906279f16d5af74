package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
)

// The calls by which partitions share the limits of fairness keys. Package ready decides what is borrowed and lent.

// LendTokens asks a root for tokens of fairness keys. It is answered when the loans are durable.
type LendTokens struct {
	Request
	From int32 // the partition that asks
	Ask  allowance.Borrow
	// Results: a loan for each want, and whether the root knows no limit for one of the keys.
	Loans      []allowance.Loan
	OtherLimit bool
}

func (r *LendTokens) step(c *Partition) {
	r.Loans, r.OtherLimit = c.ready.Lend(r.From, r.Ask, time.Duration(c.holdWake()), c.openRows)
	c.answerOnceDurable(r)
}

// BorrowTokens, in Work.Forwards, asks for a LendTokens at the root. TokensLent ends it.
type BorrowTokens struct{ Ask allowance.Borrow }

// TokensLent has the answer of the root.
type TokensLent struct {
	Loans []allowance.Loan
	Err   error
}

func (e TokensLent) step(c *Partition) {
	if c.ended() {
		c.ready.Lent(e.Loans, e.Err)
	}
}

func (c *Partition) seekLoans() {
	if ask, ok := c.ready.Borrow(ready.Takers{Paused: c.queue.Paused, Closing: c.closing, PollsWait: c.pollsWait}); ok {
		c.fwd.forwards = append(c.fwd.forwards, BorrowTokens{ask})
	}
}

// loanWake returns when seekLoans has something to ask without an event, on the monotonic clock.
func (c *Partition) loanWake() int64 {
	return c.ready.LoanWake(ready.Takers{Paused: c.queue.Paused, Closing: c.closing, PollsWait: c.pollsWait})
}
