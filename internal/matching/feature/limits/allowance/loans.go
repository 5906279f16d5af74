package allowance

import (
	"slices"
	"time"
)

// The limit of a fairness key is shared by loans, which need no account in the store: a queue can have very many keys.
//
// The root lends tokens for LoanTime. Like an allowance, a loan takes up room in the key's bucket until it is repaid or has
// lapsed. The borrower keeps it in memory only, and counts its time from before it asked, so it never uses a token that the
// root has written off. A loan, an answer or a repayment that is lost therefore costs tokens, and never creates any. The
// root stores when its last loan lapses before it answers, and its next owner waits that long.

const (
	// LoanTime is how long after its question a partition may use what it was lent.
	LoanTime = 2 * time.Second
	// MaxLoans is for how many keys a partition borrows at a time.
	MaxLoans = 256
	// repayTime is how much longer the root waits to hear what was not used.
	repayTime = 500 * time.Millisecond
	// loanPause is the least time before a partition that got nothing asks again.
	loanPause = 10 * time.Millisecond
)

// Borrow is a partition's question about the limits of its fairness keys.
type Borrow struct {
	// Serial names the loans that answer it. A partition never uses one twice.
	Serial uint64
	// Polls says that workers take tasks there.
	Polls      bool
	Repayments []Repayment
	Wants      []Want
}

// Want asks for tokens of a key.
type Want struct {
	Key    string
	Weight float64 // of its tasks
	Tokens int
}

// Repayment ends a loan.
type Repayment struct {
	Key    string
	Serial uint64
	Unused int
}

// Loan answers a Want. Without tokens, it is worth asking again after Wait.
type Loan struct {
	Tokens int
	Wait   time.Duration
}

// Lender has the limit of one fairness key at the root. All times are in nanoseconds of a monotonic clock.
type Lender struct {
	ledger Ledger // without accounts
	loans  []lent // in the order in which they lapse
}

type lent struct {
	partition int32
	serial    uint64
	tokens    int
	until     int64
}

// NewLender takes over a limit that has so many tokens.
func NewLender(now int64, rate, tokens float64) *Lender {
	return &Lender{ledger: Ledger{rate: rate, state: State{Free: tokens, At: now}}}
}

// at writes off the loans that have lapsed, and returns the ledger as it is now.
func (l *Lender) at(now int64) *Ledger {
	for len(l.loans) > 0 && l.loans[0].until <= now {
		l.ledger.refill(l.loans[0].until)
		l.ledger.held -= uint64(l.loans[0].tokens)
		l.loans = l.loans[1:]
	}
	l.ledger.refill(now)
	return &l.ledger
}

// SetRate changes the limit from now on.
func (l *Lender) SetRate(now int64, rate float64) { l.at(now).SetRate(now, rate) }

// Tokens returns how many tokens are free, and from when on no loan is out.
func (l *Lender) Tokens(now int64) (free float64, settled int64) {
	if free = l.at(now).state.Free; len(l.loans) > 0 {
		return free, l.loans[len(l.loans)-1].until
	}
	return free, now
}

// Ready reports whether the root itself may start a task. If not, it gets a place in line, and is told how long to wait.
func (l *Lender) Ready(now int64) (bool, time.Duration) {
	ok, wait := l.at(now).Ready(now)
	if !ok {
		l.ledger.join(now, 0, wait)
	}
	return ok, wait
}

// Leave takes the root itself out of line.
func (l *Lender) Leave() { l.ledger.leave(0) }

// Use counts a task that the root itself has started, after Ready.
func (l *Lender) Use() { l.ledger.Use() }

// Lend answers a Want of the question with that serial.
func (l *Lender) Lend(now int64, partition int32, serial uint64, want int) Loan {
	ledger := l.at(now)
	n, wait := ledger.free(now, partition)
	if n = min(n, want, ledger.largestGrant()); n <= 0 {
		// Also without polls: at a low rate, a partition would otherwise lose its place whenever it has none for a moment.
		wait = max(wait, loanPause)
		ledger.join(now, partition, wait)
		return Loan{Wait: wait}
	}
	ledger.grant(partition, n)
	l.loans = append(l.loans, lent{partition, serial, n, now + int64(LoanTime+repayTime)})
	return Loan{Tokens: n}
}

// Repay ends a loan. It returns false if that has lapsed, was repaid before, or is of an earlier owner of the root.
func (l *Lender) Repay(now int64, partition int32, r Repayment) bool {
	ledger := l.at(now)
	i := slices.IndexFunc(l.loans, func(x lent) bool { return x.partition == partition && x.serial == r.Serial })
	if i < 0 {
		return false
	}
	ledger.held -= uint64(l.loans[i].tokens)
	ledger.state.Free += float64(min(max(r.Unused, 0), l.loans[i].tokens))
	l.loans = slices.Delete(l.loans, i, i+1)
	return true
}
