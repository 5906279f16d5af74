package partition

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/retry"
)

// The limit of a fairness key over the whole queue. The root has the key's only token bucket, and the other partitions
// borrow from it. Package allowance says why the limit holds, whatever fails.

// LendTokens asks a root for tokens of fairness keys. It is answered when the loans are durable.
type LendTokens struct {
	Request
	From int32 // the partition that asks
	Ask  allowance.Borrow
	// Results: a loan for each want, and whether the root knows no limit for one of the keys.
	Loans      []allowance.Loan
	OtherLimit bool
}

func (r *LendTokens) step(c *Partition) { c.lendTokens(r) }

// BorrowTokens, in Work.Forwards, asks for a LendTokens at the root. TokensLent ends it.
type BorrowTokens struct{ Ask allowance.Borrow }

// TokensLent has the answer of the root.
type TokensLent struct {
	Loans []allowance.Loan
	Err   error
}

func (e TokensLent) step(c *Partition) { c.tokensLent(e) }

const (
	// idleLoans is for how many keys a partition borrows while no worker comes. It needs some to offer tasks to its parent.
	idleLoans = 8
	// busyFor is how long after it has handed out a task a partition expects more polls, in nanoseconds.
	busyFor = int64(time.Second)
	// Pauses after the root could not be asked, or knew no limit.
	firstLoanPause = 100 * time.Millisecond
	lastLoanPause  = 5 * time.Second
)

// loan is what a partition has borrowed for a key. All times are on the monotonic clock.
type loan struct {
	key        string
	serial     uint64
	lent, left int // 0 once it is repaid
	until      int64
	lastUsed   int // of the loan before
	asking     bool
	askAt      int64 // no question before this
}

func (l *loan) usable(now int64) bool { return l.left > 0 && now < l.until }

// borrower has the loans of a partition that is not the root.
type borrower struct {
	waiting heaps.Of[waitingKey, byTurn] // keys that are set aside for want of a loan
	open    []*loan                      // not repaid yet
	skipped bool                         // some keys have left waiting because they were not in demand
	// Of the last question:
	asking bool
	asked  []*loan
	serial uint64
	sentAt int64
	polls  bool

	pause   time.Duration // after the last question, which has failed
	retryAt int64
}

// waitingKey is a key with the turn that it had when it was set aside.
type waitingKey struct {
	queue     *keyQueue
	pass, seq uint64
}

type byTurn struct{}

func (byTurn) Before(a, b waitingKey) bool {
	if a.queue.priority != b.queue.priority {
		return a.queue.priority < b.queue.priority
	}
	return a.pass < b.pass || a.pass == b.pass && a.seq < b.seq
}
func (byTurn) Moved(waitingKey, int) {}

// shareKeyLimits makes the limits of keys those of the whole queue, from the level on at which every root can lend.
func (c *Partition) shareKeyLimits(level feature.Level) {
	q := &c.ready
	if q.rates.whole || level < feature.ExtensibleRows {
		return
	}
	q.rates.whole = true
	if _, hasParent := c.id.Parent(); hasParent {
		q.borrower, q.buckets = &borrower{}, nil
	}
	q.setRates(q.rates.Fairness, q.rates.share)
}

// wantLoan notes a key that has been set aside, unless that is for a known time or for good.
func (q *readyQueue) wantLoan(k *keyQueue) {
	if k.bucket.loan != nil && k.bucket.rate > 0 && k.until == math.MaxInt64 && !k.wantsLoan {
		k.wantsLoan = true
		heap.Push(&q.borrower.waiting, waitingKey{k, k.next, k.nextSeq})
	}
}

// busy reports whether workers take tasks here.
func (c *Partition) busy() bool { return c.pollsWait() || c.now < c.ready.servedUntil }

// loanRoom returns for how many more keys the partition may borrow.
func (c *Partition) loanRoom() int {
	switch {
	case c.queue.Paused || c.closing:
		return 0
	case c.busy():
		return allowance.MaxLoans - len(c.ready.borrower.open)
	}
	return idleLoans - len(c.ready.borrower.open)
}

// loanWake returns when seekLoans has something to ask without an event, on the monotonic clock.
func (c *Partition) loanWake() int64 {
	at, b := int64(math.MaxInt64), c.ready.borrower
	if b == nil || b.asking || c.closing {
		return at
	}
	if len(b.waiting) > 0 && c.loanRoom() > 0 {
		// A question with polls loads the root, so it is worth asking even if one without has just failed.
		if at = b.retryAt; !b.polls && c.busy() {
			return c.now
		}
	}
	for _, l := range b.open {
		if at = min(at, l.until); l.left == 0 {
			return c.now
		}
	}
	return at
}

// seekLoans repays the loans that are used up or have lapsed, and borrows for the keys whose turn it is.
func (c *Partition) seekLoans() {
	q, b := &c.ready, c.ready.borrower
	if b == nil || len(b.open) == 0 && q.rates.KeyLimit == nil && len(q.rates.Keys) == 0 && len(b.waiting) == 0 {
		return
	}
	q.next() // sets the keys at the front aside
	c.reviewSkipped()
	if c.now < c.loanWake() {
		return
	}
	ask := allowance.Borrow{Serial: max(b.serial+1, uint64(c.time())), Polls: c.busy()}
	b.open = slices.DeleteFunc(b.open, func(l *loan) bool {
		if l.usable(c.now) {
			return false
		}
		ask.Repayments = append(ask.Repayments, allowance.Repayment{Key: l.key, Serial: l.serial, Unused: l.left})
		l.lastUsed, l.lent, l.left = l.lent-l.left, 0, 0
		return true
	})
	for room := c.loanRoom(); len(b.waiting) > 0 && len(ask.Wants) < room; {
		k := heap.Pop(&b.waiting).(waitingKey).queue
		k.wantsLoan = false
		// Since it was set aside, its tasks may have gone, or another priority of the key may have asked.
		if k.bpos < 0 || k.until != math.MaxInt64 || k.bucket.rate <= 0 || k.bucket.loan.asking {
			continue
		}
		if !c.keyInDemand(k) {
			b.skipped = true
			continue
		}
		// Tasks that arrive or leave their lines one by one would otherwise cost a question each. Those that a filter has
		// read ahead are not in fresh.
		l := k.bucket.loan
		ask.Wants = append(ask.Wants, allowance.Want{Key: k.key, Weight: k.weight, Tokens: max(k.fresh+len(k.due), 2*l.lastUsed, 1)})
		l.asking, b.asked = true, append(b.asked, l)
	}
	if len(ask.Wants)+len(ask.Repayments) > 0 {
		b.asking, b.serial, b.sentAt, b.polls = true, ask.Serial, c.now, ask.Polls
		c.fwd.forwards = append(c.fwd.forwards, BorrowTokens{ask})
	}
}

// awaitsLoan reports whether tasks here may get tokens in a moment.
func (c *Partition) awaitsLoan() bool {
	b := c.ready.borrower
	return b != nil && b.asking && (len(b.asked) > 0 || len(b.waiting) > 0)
}

func (c *Partition) tokensLent(a TokensLent) {
	if !c.ended() {
		return
	}
	q, b := &c.ready, c.ready.borrower
	if a.Err != nil || len(a.Loans) != len(b.asked) {
		b.pause = retry.Doubling(firstLoanPause, lastLoanPause).After(b.pause)
		b.retryAt, a.Loans = c.now+int64(b.pause), make([]allowance.Loan, len(b.asked))
	} else {
		b.pause, b.retryAt = 0, 0
	}
	for i, l := range b.asked {
		l.asking, l.askAt = false, c.now+int64(a.Loans[i].Wait)
		if n := a.Loans[i].Tokens; n > 0 {
			l.serial, l.lent, l.left, l.until = b.serial, n, n, b.sentAt+int64(allowance.LoanTime)
			b.open = append(b.open, l)
		}
		for p := range q.lanes {
			k := q.lanes[p].keys[l.key]
			if l.key == "" {
				k = q.lanes[p].plain
			}
			if k != nil && k.bpos >= 0 {
				// Unlike after unblock, the key keeps its turn: so far it has waited for the root, and not for its limit.
				q.leaveBlocked(k)
				q.refresh(k)
			}
		}
	}
	b.asking, b.asked = false, nil
}

func (c *Partition) lendTokens(r *LendTokens) {
	q := &c.ready
	for _, repaid := range r.Ask.Repayments {
		if b := q.buckets[repaid.Key]; b != nil && b.lender != nil && b.lender.Repay(c.now, r.From, repaid) {
			if stored, ok := q.usedUp.stored[repaid.Key]; ok {
				c.storeTokens(c.open(), repaid.Key, stored.Weight, b)
			}
		}
	}
	r.Loans = make([]allowance.Loan, len(r.Ask.Wants))
	for i, want := range r.Ask.Wants {
		rate, limited := q.rates.ofKey(want.Key, want.Weight)
		// Queues tell their partitions of a new limit one after the other.
		if r.OtherLimit = r.OtherLimit || !limited; !limited || q.borrower != nil || q.buckets[want.Key] == nil && len(q.buckets) >= c.limits.Keys {
			r.Loans[i].Wait = firstLoanPause
			continue
		}
		b := q.bucketAt(want.Key, rate)
		if c.refusesKey(want.Key) {
			b.lending(c.now).Leave()
		}
		if r.Loans[i] = b.lending(c.now).Lend(c.now, r.From, r.Ask.Serial, want.Tokens); r.Loans[i].Tokens > 0 {
			c.storeTokens(c.open(), want.Key, want.Weight, b)
		} else if rate == 0 {
			// A hold can end a moment earlier for the partition that asks.
			r.Loans[i].Wait = min(r.Loans[i].Wait, max(time.Duration(c.holdWake()), firstLoanPause))
		}
	}
	c.answerOnceDurable(r)
}
