package retry

import "time"

// Count identifies a counter.
type Count uint8

const (
	// CountRequeues, CountRetries and CountConnects count attempts after the
	// first one, by their reason.
	CountRequeues Count = iota
	CountRetries
	CountConnects
	// CountThrottled counts retries that an empty budget delayed; see Policy.Throttle.
	CountThrottled
	// CountBudgetExhausted counts retries that were prevented by the budget or
	// the end of their schedule.
	CountBudgetExhausted
	// CountRequestLimit counts retries that were prevented by the maximum
	// number of attempts.
	CountRequestLimit
	// CountNoTime counts retries that were prevented by the deadline.
	CountNoTime
	// CountNotRetryable counts outcomes that were marked as not retryable.
	CountNotRetryable
	// CountNoEndpoints counts requests for which no endpoint was available.
	CountNoEndpoints
	// CountHedges counts backup requests, CountHedgesWon those whose answer was
	// used, and CountHedgeBudgetExhausted those that a budget prevented.
	CountHedges
	CountHedgesWon
	CountHedgeBudgetExhausted

	// Counts is the number of counters.
	Counts = iota
)

var countNames = [Counts]string{
	"requeues", "retries", "connects", "throttled", "budget_exhausted", "request_limit", "no_time", "not_retryable",
	"no_endpoints", "hedges", "hedges_won", "hedge_budget_exhausted",
}

// String returns the name that metrics use.
func (c Count) String() string {
	if c < Counts {
		return countNames[c]
	}
	return "unknown"
}

// Observer is notified of events, for example for metrics. Its methods are
// called concurrently while requests are processed, and must return quickly.
type Observer interface {
	// Attempt is called at the end of each attempt, including backup requests.
	// An attempt that was cancelled because another one succeeded is Ignored.
	Attempt(class Class, latency time.Duration)
	// Partial is called before Logical for a success that was incomplete. fraction
	// is at least 0 and below 1; see Call.Partial.
	Partial(fraction float64)
	// Logical is called once at the end of each logical request. latency
	// includes all attempts and pauses.
	Logical(class Class, latency time.Duration, tries Tries)
	// Count is called for each event that is counted.
	Count(c Count)
}

// NoObserver is an Observer that does nothing.
type NoObserver struct{}

// Attempt implements Observer.
func (NoObserver) Attempt(Class, time.Duration) {}

// Partial implements Observer.
func (NoObserver) Partial(float64) {}

// Logical implements Observer.
func (NoObserver) Logical(Class, time.Duration, Tries) {}

// Count implements Observer.
func (NoObserver) Count(Count) {}
