package ready

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/retry"
)

// The limit of a fairness key over the whole queue. The root has the key's only token bucket, and the other partitions
// borrow from it. Package allowance says why the limit holds, whatever fails.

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

// ShareKeyLimits makes the limits of keys those of the whole queue. All partitions but the root borrow their tokens from then on.
func (q *Queue) ShareKeyLimits(root bool) {
	if q.rates.whole {
		return
	}
	q.rates.whole = true
	if !root {
		q.borrower = &borrower{}
		q.buckets = nil
	}
	q.SetRates(q.rates.Fairness, q.rates.share)
}

// wantLoan notes a key that has been set aside, unless that is for a known time or for good.
func (q *Queue) wantLoan(k *keyQueue) {
	if k.bucket.loan != nil && k.bucket.rate > 0 && k.until == math.MaxInt64 && !k.wantsLoan {
		k.wantsLoan = true
		heap.Push(&q.borrower.waiting, waitingKey{k, k.next, k.nextSeq})
	}
}

// Takers says whether anybody would take the tasks for which the partition borrows.
type Takers struct {
	Paused, Closing bool
	// PollsWait reports whether a poll would take a task here.
	PollsWait func() bool
}

// inUse reports whether workers take tasks here.
func (q *Queue) inUse(t Takers) bool { return t.PollsWait() || q.now < q.servedUntil }

// loanRoom returns for how many more keys the partition may borrow.
func (q *Queue) loanRoom(t Takers) int {
	switch {
	case t.Paused || t.Closing:
		return 0
	case q.inUse(t):
		return allowance.MaxLoans - len(q.borrower.open)
	}
	return idleLoans - len(q.borrower.open)
}

// LoanWake returns when Borrow has something to ask without an event, on the monotonic clock.
func (q *Queue) LoanWake(t Takers) int64 {
	at, b := int64(math.MaxInt64), q.borrower
	if b == nil || b.asking || t.Closing {
		return at
	}
	if len(b.waiting) > 0 && q.loanRoom(t) > 0 {
		// A question with polls loads the root, so it is worth asking even if one without has just failed.
		at = b.retryAt
		if !b.polls && q.inUse(t) {
			return q.now
		}
	}
	for _, l := range b.open {
		if l.left == 0 {
			return q.now
		}
		at = min(at, l.until)
	}
	return at
}

// Borrow returns the next question to the root, if there is one. It repays the loans that are used up or have lapsed, and
// borrows for the keys whose turn it is. Lent must follow.
func (q *Queue) Borrow(t Takers) (ask allowance.Borrow, ok bool) {
	b := q.borrower
	if b == nil || (len(b.open) == 0 && !q.rates.limitKeys() && len(b.waiting) == 0) {
		return ask, false
	}
	q.Next() // sets the keys at the front aside
	q.reviewSkipped()
	if q.now < q.LoanWake(t) {
		return ask, false
	}
	ask = allowance.Borrow{Serial: max(b.serial+1, uint64(q.time())), Polls: q.inUse(t)}
	b.open = slices.DeleteFunc(b.open, func(l *loan) bool {
		if l.usable(q.now) {
			return false
		}
		ask.Repayments = append(ask.Repayments, allowance.Repayment{Key: l.key, Serial: l.serial, Unused: l.left})
		l.lastUsed, l.lent, l.left = l.lent-l.left, 0, 0
		return true
	})
	for room := q.loanRoom(t); len(b.waiting) > 0 && len(ask.Wants) < room; {
		k := heap.Pop(&b.waiting).(waitingKey).queue
		k.wantsLoan = false
		// Since it was set aside, its tasks may have gone, or another priority of the key may have asked.
		if k.bpos < 0 || k.until != math.MaxInt64 || k.bucket.rate <= 0 || k.bucket.loan.asking {
			continue
		}
		if !q.keyInDemand(k) {
			b.skipped = true
			continue
		}
		// Tasks that arrive or leave their lines one by one would otherwise cost a question each. Those that a filter has
		// read ahead are not in fresh.
		l := k.bucket.loan
		ask.Wants = append(ask.Wants, allowance.Want{Key: k.key, Weight: k.weight, Tokens: max(k.fresh+len(k.due), 2*l.lastUsed, 1)})
		l.asking, b.asked = true, append(b.asked, l)
	}
	if len(ask.Wants)+len(ask.Repayments) == 0 {
		return ask, false
	}
	b.asking, b.serial, b.sentAt, b.polls = true, ask.Serial, q.now, ask.Polls
	return ask, true
}

// AwaitsLoan reports whether tasks here may get tokens in a moment.
func (q *Queue) AwaitsLoan() bool {
	b := q.borrower
	return b != nil && b.asking && (len(b.asked) > 0 || len(b.waiting) > 0)
}

// Lent takes the root's answer.
func (q *Queue) Lent(loans []allowance.Loan, err error) {
	b := q.borrower
	if err != nil || len(loans) != len(b.asked) {
		b.pause = retry.Doubling(firstLoanPause, lastLoanPause).After(b.pause)
		b.retryAt, loans = q.now+int64(b.pause), make([]allowance.Loan, len(b.asked))
	} else {
		b.pause, b.retryAt = 0, 0
	}
	for i, l := range b.asked {
		l.asking, l.askAt = false, q.now+int64(loans[i].Wait)
		if n := loans[i].Tokens; n > 0 {
			l.serial, l.lent, l.left, l.until = b.serial, n, n, b.sentAt+int64(allowance.LoanTime)
			b.open = append(b.open, l)
		}
		for p := range q.lanes {
			if k := q.lanes[p].find(l.key); k != nil && k.bpos >= 0 {
				// Unlike after unblock, the key keeps its turn: so far it has waited for the root, and not for its limit.
				q.leaveBlocked(k)
				q.refresh(k)
			}
		}
	}
	b.asking, b.asked = false, nil
}

// Lend answers the question of another partition at the root, with a loan for each want. otherLimit says that the root knows no
// limit for one of the keys. holdEnds is the time until the next hold ends, and open returns the batch for a row.
func (q *Queue) Lend(from int32, ask allowance.Borrow, holdEnds time.Duration, open func() *rows.Batch) (loans []allowance.Loan, otherLimit bool) {
	for _, repaid := range ask.Repayments {
		if b := q.buckets[repaid.Key]; b != nil && b.lender != nil && b.lender.Repay(q.now, from, repaid) {
			if stored, ok := q.usedUp.stored[repaid.Key]; ok {
				q.storeTokens(open(), repaid.Key, stored.Weight, b)
			}
		}
	}
	loans = make([]allowance.Loan, len(ask.Wants))
	for i, want := range ask.Wants {
		rate, limited := q.rates.ofKey(want.Key, want.Weight)
		// Queues tell their partitions of a new limit one after the other.
		otherLimit = otherLimit || !limited
		if !limited || q.borrower != nil || (q.buckets[want.Key] == nil && len(q.buckets) >= q.limits.Keys) {
			loans[i].Wait = firstLoanPause
			continue
		}
		b := q.bucketAt(want.Key, rate)
		if q.refusesKey(want.Key) {
			b.lending(q.now).Leave()
		}
		loans[i] = b.lending(q.now).Lend(q.now, from, ask.Serial, want.Tokens)
		if loans[i].Tokens > 0 {
			q.storeTokens(open(), want.Key, want.Weight, b)
		} else if rate == 0 {
			// A hold can end a moment earlier for the partition that asks.
			loans[i].Wait = min(loans[i].Wait, max(holdEnds, firstLoanPause))
		}
	}
	return loans, otherLimit
}
