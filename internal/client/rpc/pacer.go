package rpc

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/retry"
)

const (
	// overloadLasts is how long after its last refusal a server counts as overloaded. After that, retries need no budget,
	// so that a brief overload does not hold up its callers until their deadlines.
	overloadLasts = time.Second
	// failoverTries is how many tries of a call may find no server before that counts as an overload.
	failoverTries = 2
	// lastTryTime is the least time that skipping a retry leaves for the next one.
	lastTryTime = 500 * time.Millisecond
	// successesPerRetry is the inverse of the share of retry.DefaultBudget.
	successesPerRetry = 5
)

// Pacer is the default retry budget of a client. A call keeps the times at which it would retry without one, but skips
// those that the budget cannot pay for, except the last. docs/reference/protocol.md has the rule, which all SDKs share.
type Pacer struct {
	budget    *retry.Budget
	clock     func() time.Duration
	successes atomic.Uint64
	// overloadEnds is a time of clock.
	overloadEnds atomic.Int64
}

// NewPacer returns a Pacer with a full reserve.
func NewPacer(clock func() time.Duration) *Pacer {
	config := retry.DefaultBudget()
	// Only one in several successes is deposited, to keep the clock and the lock off the path of most calls.
	config.Share *= successesPerRetry
	budget, _ := retry.NewBudget(config) // It is valid.
	return &Pacer{budget: budget, clock: clock}
}

func (p *Pacer) succeeded() {
	if p.successes.Add(1)%successesPerRetry == 0 {
		p.budget.Deposit(p.clock())
	}
}

// failed notes the error of a try, counted from 1, and reports whether its retry needs the budget.
func (p *Pacer) failed(err error, try int) bool {
	why := reason.Of(err)
	// An overloaded proxy gives no reason.
	unanswered := why == "" && status.Code(err) == codes.Unavailable
	if why != reason.Overloaded && (!unanswered || try <= failoverTries) {
		return false
	}
	p.overloadEnds.Store(int64(p.clock() + reason.RetryAfter(err) + overloadLasts))
	return true
}

// allows reports whether a retry may be made now, and pays for it.
func (p *Pacer) allows() bool {
	now := p.clock()
	return p.budget.Withdraw(now) || int64(now) >= p.overloadEnds.Load()
}
