package retry

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRules_combine(t *testing.T) {
	a, b := errors.New("a"), errors.New("b")
	ones, tens := Every(Linear(1, 1, 0)), Every(Linear(10, 10, 0))
	perError := OrElse(nil, Limit(Filter(ones, Is(a)), 2), tens)
	for name, c := range map[string]struct {
		rule  Rule
		errs  []error
		waits []time.Duration
		last  Why
	}{
		"no rule":                    {nil, []error{a}, nil, Final},
		"empty rules":                {OrElse(OrElse(), Limit(nil, 1), Filter(ones, nil), Filter(nil, Is(a))), []error{a}, nil, Final},
		"limit":                      {Limit(ones, 2), []error{a, b, a}, []time.Duration{1, 2}, RequestLimit},
		"negative limit":             {Limit(ones, -1), []error{a}, nil, RequestLimit},
		"end of the schedule":        {Every(Take(Constant(1), 1)), []error{a, a}, []time.Duration{1}, BudgetExhausted},
		"filter":                     {Filter(ones, Is(a)), []error{fmt.Errorf("x: %w", a), b}, []time.Duration{1}, Final},
		"first error matches":        {FilterFirst(ones, Is(a)), []error{a, b}, []time.Duration{1, 2}, Retry},
		"first error does not match": {FilterFirst(ones, Is(a)), []error{b}, nil, Final},
		"each advances on its own":   {perError, []error{a, b, a, b, a}, []time.Duration{1, 10, 2, 20}, RequestLimit},
		"limit of all together":      {Limit(perError, 2), []error{b, a, b}, []time.Duration{10, 1}, RequestLimit},
	} {
		r, _ := newRetrier(t, Policy{Retry: c.rule}, InfiniteBudget())
		for range 2 { // One request must not use up the rule for the next.
			call := r.Begin(0, NoDeadline)
			var waits []time.Duration
			var d Decision
			for _, err := range c.errs {
				if d = call.Done(0, Outcome{Class: Retryable, Err: err}); d.Again() {
					waits = append(waits, d.Wait)
				}
			}
			require.Equal(t, c.waits, waits, name)
			require.Equal(t, c.last, d.Why, name)
		}
	}
}

func TestRules_neverRetryWhatIsUnsafe(t *testing.T) {
	r, _ := newRetrier(t, Policy{Retry: Retries(1)}, InfiniteBudget())
	for _, class := range []Class{Success, Ignored, Failed, NotRetryable} {
		_, _, at := run(r, 0, always(class))
		require.Len(t, at, 1, class)
	}
}

func TestCall_throttledByAnEmptyBudgetGoesOn(t *testing.T) {
	r, rec := newRetrier(t, Policy{Retry: Every(Constant(ms)), Throttle: time.Second}, EmptyBudget())
	call := r.Begin(0, 2*time.Second)
	failed := Outcome{Class: Retryable}
	require.Equal(t, Decision{Why: Retry, Wait: 750 * ms}, call.Done(0, failed))
	require.Equal(t, Decision{Why: Retry, Wait: 50 * ms}, call.Done(1900*ms, failed))
	require.Equal(t, Decision{Why: NoTime}, call.Done(1999*ms, failed))
	require.Equal(t, 2, rec.counts[CountThrottled])
}

func TestCall_aPartialSuccessEarnsItsFraction(t *testing.T) {
	b := burst(t, 10*time.Second, 0, 100)
	r, rec := newRetrier(t, Policy{Earn: EarnOnSuccess}, b)
	for _, class := range []Class{Success, Failed} {
		for _, fraction := range []float64{0.25, -1, 1, 7, math.NaN()} {
			call := r.Begin(0, NoDeadline)
			call.Partial(fraction)
			call.End(0, class)
		}
	}
	require.Equal(t, []float64{0.25, 0}, rec.partial)
	require.Equal(t, 325, b.Balance(0))
}
