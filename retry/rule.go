package retry

import (
	"errors"
	"slices"
	"time"
)

// Rule determines how often and when a request is retried, depending on its errors. It is asked
// only about failures that the classifier found safe to retry, and the budget and the deadline
// can still prevent a retry that it allows.
//
// Start with [Every] or [Retries], and combine rules with [Limit], [Filter], [FilterFirst] and
// [OrElse]. These accept nil as a rule that never applies. Rules are immutable and safe for
// concurrent use, so the functions passed to them must be safe for concurrent use too.
type Rule interface {
	// Next decides about a failure. If why is Retry, the request is sent again after wait, and
	// rest decides about its next failure. Final means that the rule does not apply to err.
	// RequestLimit and BudgetExhausted mean that it applies but is used up. draw returns
	// uniform random numbers in [0, 1).
	Next(err error, draw func() float64) (wait time.Duration, rest Rule, why Why)
}

// ask is r.Next for a rule that may be nil.
func ask(r Rule, err error, draw func() float64) (time.Duration, Rule, Why) {
	if r == nil {
		return 0, nil, Final
	}
	return r.Next(err, draw)
}

type every struct{ pauses Schedule }

// Every retries every failure until the schedule ends. A nil schedule has no pauses and no end.
func Every(pauses Schedule) Rule { return every{pauses} }

func (e every) Next(_ error, draw func() float64) (time.Duration, Rule, Why) {
	if e.pauses == nil {
		return 0, e, Retry
	}
	wait, rest, ok := e.pauses.Next(draw)
	if !ok {
		return 0, e, BudgetExhausted
	}
	return wait, every{rest}, Retry
}

// Retries allows n retries, with decorrelated pauses of 5 ms to 200 ms.
func Retries(n int) Rule {
	return Limit(Every(DecorrelatedJittered(5*time.Millisecond, 200*time.Millisecond)), n)
}

type limited struct {
	of   Rule
	left int
}

// Limit ends r after n retries. A negative n counts as 0.
func Limit(r Rule, n int) Rule { return limited{r, n} }

func (l limited) Next(err error, draw func() float64) (time.Duration, Rule, Why) {
	wait, rest, why := ask(l.of, err, draw)
	switch {
	case why != Final && l.left <= 0:
		return 0, l, RequestLimit
	case why != Retry:
		return 0, l, why
	}
	return wait, limited{rest, l.left - 1}, Retry
}

type filtered struct {
	of    Rule
	match func(error) bool
	each  bool
}

// Filter applies r only to errors that match. A nil function matches none.
func Filter(r Rule, match func(error) bool) Rule { return filtered{r, match, true} }

// FilterFirst is like Filter, but once an error has matched, r applies to all later ones.
func FilterFirst(r Rule, match func(error) bool) Rule { return filtered{r, match, false} }

func (f filtered) Next(err error, draw func() float64) (time.Duration, Rule, Why) {
	if f.match == nil || !f.match(err) {
		return 0, f, Final
	}
	wait, rest, why := ask(f.of, err, draw)
	if f.each {
		rest = Filter(rest, f.match)
	}
	return wait, rest, why
}

// Is returns a function for Filter that matches any of the targets, as errors.Is does.
func Is(targets ...error) func(error) bool {
	targets = slices.Clone(targets)
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
}

type alternatives []Rule

// OrElse lets the first rule that applies to an error decide. Each rule keeps its own count and
// its own place in its schedule. A rule that is used up still applies, so its errors do not fall
// through to the rules after it.
func OrElse(rules ...Rule) Rule { return alternatives(slices.Clone(rules)) }

func (a alternatives) Next(err error, draw func() float64) (time.Duration, Rule, Why) {
	for i, r := range a {
		if wait, rest, why := ask(r, err, draw); why != Final {
			next := slices.Clone(a)
			next[i] = rest
			return wait, next, why
		}
	}
	return 0, a, Final
}
