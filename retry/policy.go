package retry

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// Earn determines which requests add to the budget.
type Earn uint8

const (
	// EarnAlways means every logical request, when it starts.
	EarnAlways Earn = iota
	// EarnOnSuccess means every logical request that succeeds, when it ends.
	// During a long outage, only the reserve remains.
	EarnOnSuccess
	// EarnNever means that requests do not add to the budget, for example
	// because the caller does so.
	EarnNever
)

// Policy determines how often, when and for how long a request is retried.
// Start with [DefaultPolicy]; zero values turn features off, and cause a warning otherwise.
type Policy struct {
	// MaxRequeues limits how often a logical request is sent again after
	// Requeueable outcomes. It is 0 to 1000.
	MaxRequeues int
	// RequeueShare further limits this number to a share of the budget's
	// balance at the first such outcome, rounded up. 0 means that there is no
	// further limit.
	RequeueShare float64
	// RequeueWait determines the pause before each requeue. nil means no pause.
	RequeueWait Schedule

	// Retry determines how often and when a logical request is sent again after
	// Retryable outcomes. nil means never.
	Retry Rule
	// Throttle, if not 0, makes an empty budget slow retries down instead of
	// ending them, for calls that have to ride out an outage. A retry that the
	// budget cannot pay for waits for half of Throttle to all of it, but for no
	// more than half of the time until its deadline. It does not apply to requeues.
	Throttle time.Duration

	// MaxConnects limits how often a logical request is sent again after
	// Unconnected outcomes. These attempts do not use the budget. It is 0 to
	// 1000.
	MaxConnects int
	// ConnectWait determines the pause before each of these attempts. nil means
	// no pause.
	ConnectWait Schedule

	// Total limits the duration of a logical request with all attempts and
	// pauses. 0 means that only the deadline of the caller applies.
	Total time.Duration
	// PerAttempt limits the duration of each attempt. 0 means no limit.
	PerAttempt time.Duration

	// Earn determines whether requests with this policy add to the budget.
	Earn Earn

	// MaxRetries limits how often a logical request is sent again after
	// Retryable outcomes. It is 0 to 1000. Set either this and RetryWait, or
	// Retry; in a policy from DefaultPolicy, whichever is changed applies.
	//
	// Deprecated: Set Retry to Retries(n).
	MaxRetries int
	// RetryWait determines the pause before each of MaxRetries. nil means no pause.
	//
	// Deprecated: Set Retry to Limit(Every(pauses), n).
	RetryWait Schedule

	preset bool // it began as DefaultPolicy or ReferencePolicy
}

// DefaultPolicy sends a request again at most 5 times after refusals, and at
// most 2 times after other failures that are safe to retry. Retries have
// decorrelated pauses of 5 ms to 200 ms. There are no timeouts.
func DefaultPolicy() Policy {
	return Policy{
		MaxRequeues:  5,
		RequeueShare: 0.2,
		// The first requeue goes out at once, to another endpoint. Who is refused
		// again meets a set that is full, and gives it time.
		RequeueWait: Concat(Take(Constant(0), 1), ExponentialJittered(5*time.Millisecond, 200*time.Millisecond)),
		MaxConnects: 25,
		ConnectWait: Concat(Take(Constant(0), 5), ExponentialJittered(5*time.Millisecond, 200*time.Millisecond)),
	}.withPresetRetries()
}

// ReferencePolicy is the default behaviour of Finagle's client, for comparison.
// Requeues are limited only by a share of the balance and have no pauses, and
// only successes add to the budget. With BurstReserve, a single request can be
// sent 38 times without a pause.
func ReferencePolicy() Policy {
	return Policy{
		MaxRequeues: 1000, RequeueShare: 0.2,
		MaxConnects: 25,
		Earn:        EarnOnSuccess,
	}.withPresetRetries()
}

const maxTries = 1000

// Check returns an error that names the first field that is out of range, or
// nil.
func (p Policy) Check() error {
	for _, f := range []struct {
		name  string
		value int
	}{{"max requeues", p.MaxRequeues}, {"max connects", p.MaxConnects}} {
		if f.value < 0 || f.value > maxTries {
			return fmt.Errorf("retry: %s is %d; it must be between 0 and %d", f.name, f.value, maxTries)
		}
	}
	switch {
	case !(p.RequeueShare >= 0 && p.RequeueShare <= 1000):
		return fmt.Errorf("retry: requeue share is %v; it must be between 0 and 1000", p.RequeueShare)
	case p.Throttle < 0:
		return fmt.Errorf("retry: throttle is %v; it must not be negative", p.Throttle)
	case p.Total < 0:
		return fmt.Errorf("retry: total timeout is %v; it must not be negative", p.Total)
	case p.PerAttempt < 0:
		return fmt.Errorf("retry: timeout per attempt is %v; it must not be negative", p.PerAttempt)
	case p.Earn > EarnNever:
		return fmt.Errorf("retry: earn is %d; it must be EarnAlways, EarnOnSuccess or EarnNever", p.Earn)
	}
	return p.checkDeprecated()
}

// Warnings describes the fields that have no effect and, unless the policy began as DefaultPolicy, what it turns off. NewRetrier
// logs them.
func (p Policy) Warnings() (all []string) {
	if p.Total > 0 && p.PerAttempt > p.Total {
		all = append(all, "retry: PerAttempt has no effect above Total")
	}
	var off []string
	if p.rule() == nil {
		off = append(off, "retries (Retry)")
	}
	if p.MaxRequeues == 0 {
		off = append(off, "requeues after refusals (MaxRequeues)")
	}
	if p.MaxConnects == 0 {
		off = append(off, "new attempts after failed HTTP connections (MaxConnects)")
	}
	if p.preset || len(off) == 0 {
		return all
	}
	return append(all, "retry: the policy turns off "+strings.Join(off, ", ")+"; start from retry.DefaultPolicy()")
}

// share is the most requeues that a balance allows one request.
func (p Policy) share(balance int) int {
	if p.RequeueShare == 0 {
		return p.MaxRequeues
	}
	if balance <= 0 {
		return 0
	}
	return int(min(math.Ceil(p.RequeueShare*float64(balance)), float64(p.MaxRequeues)))
}
