package retry

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func changed(p Policy, change func(*Policy)) Policy {
	change(&p)
	return p
}

func TestPolicy_retriesAsTheFieldsSayThatWereSet(t *testing.T) {
	for name, c := range map[string]struct {
		policy   Policy
		attempts int
		why      Why
	}{
		"the default":             {DefaultPolicy(), 3, RequestLimit},
		"more retries":            {changed(DefaultPolicy(), func(p *Policy) { p.MaxRetries = 4 }), 5, RequestLimit},
		"one more than before":    {changed(ReferencePolicy(), func(p *Policy) { p.MaxRetries++ }), 4, RequestLimit},
		"no retries":              {changed(DefaultPolicy(), func(p *Policy) { p.MaxRetries = 0 }), 1, Final},
		"a schedule that ends":    {changed(DefaultPolicy(), func(p *Policy) { p.RetryWait = Take(Constant(0), 1) }), 2, BudgetExhausted},
		"a literal":               {Policy{MaxRetries: 1}, 2, RequestLimit},
		"a literal with only one": {Policy{RetryWait: Constant(0)}, 1, Final},
		"no rule":                 {changed(DefaultPolicy(), func(p *Policy) { p.Retry = nil }), 1, Final},
		"another rule":            {changed(DefaultPolicy(), func(p *Policy) { p.Retry = Retries(3) }), 4, RequestLimit},
		"an incomparable rule":    {changed(DefaultPolicy(), func(p *Policy) { p.Retry = Limit(OrElse(Retries(1)), 2) }), 2, RequestLimit},
		"the rule of the default": {Policy{Retry: DefaultPolicy().Retry}, 3, RequestLimit},
	} {
		r, _ := newRetrier(t, c.policy, InfiniteBudget())
		_, last, at := run(r, 0, func(int, time.Duration) Class { return Retryable })
		if len(at) != c.attempts || last.Why != c.why {
			t.Errorf("%s: %d attempts ended with %v, want %d with %v", name, len(at), last.Why, c.attempts, c.why)
		}
	}
}

func TestPolicy_retryWaitSetsThePauses(t *testing.T) {
	r, _ := newRetrier(t, changed(DefaultPolicy(), func(p *Policy) { p.RetryWait = Constant(time.Second) }), InfiniteBudget())
	_, _, at := run(r, 0, func(int, time.Duration) Class { return Retryable })
	if want := []time.Duration{0, time.Second, 2 * time.Second}; !slices.Equal(at, want) {
		t.Errorf("attempts at %v, want %v", at, want)
	}
}

func TestPolicy_refusesDeprecatedFieldsThatCannotTakeEffect(t *testing.T) {
	for _, c := range []struct {
		policy Policy
		want   string
	}{
		{Policy{MaxRetries: -1}, "max retries is -1"},
		{Policy{MaxRetries: 1001}, "max retries is 1001"},
		{Policy{MaxRetries: 1, Retry: Retries(3)}, "set only Retry"},
		{changed(DefaultPolicy(), func(p *Policy) { p.Retry, p.RetryWait = nil, nil }), "set only Retry"},
	} {
		if err := c.policy.Check(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q", err, c.want)
		}
	}
}
