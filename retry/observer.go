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
	// CountDropped counts requests that an Admission dropped.
	CountDropped
	// CountShortDeadlines counts requests whose caller's deadline was earlier
	// than the end of Policy.Total.
	CountShortDeadlines

	// Counts is the number of counters.
	Counts = iota
)

var countNames = [Counts]string{
	"requeues", "retries", "connects", "throttled", "budget_exhausted", "request_limit", "no_time", "not_retryable",
	"no_endpoints", "hedges", "hedges_won", "hedge_budget_exhausted", "dropped", "short_deadlines",
}

// String returns the name that metrics use.
func (c Count) String() string {
	if c < Counts {
		return countNames[c]
	}
	return "unknown"
}

// Measure identifies a value that is sampled when requests start.
type Measure uint8

const (
	// MeasureTimeLeft is the time until the caller's deadline, in seconds. It is
	// reported only for callers that have one.
	MeasureTimeLeft Measure = iota
	// MeasureHedgeDelay is the time after which a backup request is sent, in
	// seconds. It is infinite while a method with hedging sends none.
	MeasureHedgeDelay
	// MeasureAccepted is Admission.Accepted, from 0 to 1.
	MeasureAccepted
)

// Observer is notified of events, for example for metrics. Its methods are
// called concurrently while requests are processed, and must return quickly.
type Observer interface {
	// Attempt is called at the end of each attempt, including backup requests.
	// An attempt that was cancelled because another one succeeded is Ignored.
	// err is the error of the attempt, if it had one.
	Attempt(class Class, err error, latency time.Duration)
	// Partial is called before Logical for a success that was incomplete. fraction
	// is at least 0 and below 1; see Call.Partial.
	Partial(fraction float64)
	// Logical is called once at the end of each logical request. latency
	// includes all attempts and pauses. err is the error of the last attempt, or
	// ErrDropped.
	Logical(class Class, err error, latency time.Duration, tries Tries)
	// Count is called for each event that is counted.
	Count(c Count)
	// Measure is called for each sample of a value.
	Measure(m Measure, value float64)
}

// NoObserver is an Observer that does nothing.
type NoObserver struct{}

func (NoObserver) Attempt(Class, error, time.Duration) {}

func (NoObserver) Partial(float64) {}

func (NoObserver) Logical(Class, error, time.Duration, Tries) {}

func (NoObserver) Count(Count) {}

func (NoObserver) Measure(Measure, float64) {}
