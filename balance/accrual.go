package balance

import (
	"fmt"
	"math"
	"time"
)

// FailurePolicy decides when an endpoint has failed often enough to be ejected.
// Each endpoint has its own FailurePolicy, whose methods are never called
// concurrently.
type FailurePolicy interface {
	// Success is called after a successful request.
	Success(now time.Duration)
	// Failure is called after a failed request. fire reports whether to eject
	// the endpoint, for the returned time, which must not be negative.
	Failure(now time.Duration) (ejectionTime time.Duration, fire bool)
	// Revived is called when the endpoint has passed its probe, and once when
	// the endpoint is new.
	Revived(now time.Duration)
}

// Forgiving is a FailurePolicy that does not have to be notified of every
// success. All policies in this package are of this kind. While such a policy
// is spotless, successes are only counted, which costs a request nothing.
type Forgiving interface {
	FailurePolicy
	// Spotless reports whether another success would only change counters.
	Spotless() bool
	// CatchUp reports successes that occurred while the policy was spotless.
	CatchUp(successes uint64, then, now time.Duration)
}

// NewFailurePolicy creates the failure policy of an endpoint, for
// Config.Accrual. The random numbers are used for ejection times.
type NewFailurePolicy func(Rand) FailurePolicy

// EjectionTime returns the ejection time of an endpoint. n is the number of
// ejections since the endpoint was last healthy, starting at 0.
type EjectionTime func(n int, random uint64) time.Duration

// unit turns random bits into a number in [0, 1).
func unit(random uint64) float64 { return float64(random>>11) / (1 << 53) }

// ConstantEjectionTime always returns d.
func ConstantEjectionTime(d time.Duration) EjectionTime {
	return func(int, uint64) time.Duration { return max(d, 0) }
}

// WithJitter lengthens each time by a random share of it, up to the given one,
// so that clients that ejected a server together do not probe it together.
// share is limited to between 0 and 1; 0.1 is usual.
func (e EjectionTime) WithJitter(share float64) EjectionTime {
	if !(share > 0) {
		return e
	}
	return func(n int, random uint64) time.Duration {
		d := e(n, random)
		return max(d, d+time.Duration(float64(d)*min(share, 1)*unit(random))) // The sum can overflow.
	}
}

// JitteredEjectionTime returns start plus up to 10 % at first. After that, the
// times are random between start and twice start, and this range doubles each
// time. A time that would reach limit is up to 10 % below it instead.
func JitteredEjectionTime(start, limit time.Duration) EjectionTime {
	return func(n int, random uint64) time.Duration {
		const jitter = 0.1
		d := float64(start) * (1 + jitter*unit(random))
		if n > 0 {
			d = math.Ldexp(float64(start), n-1) * (1 + unit(random))
		}
		if d >= float64(limit) {
			return max(limit-time.Duration(float64(limit)*jitter*unit(random)), 0)
		}
		return max(time.Duration(d), 0)
	}
}

// ScheduledEjectionTime returns the given times in order, and then always 300 s.
func ScheduledEjectionTime(ejectionTimes ...time.Duration) EjectionTime {
	return func(n int, _ uint64) time.Duration {
		if n < len(ejectionTimes) {
			return max(ejectionTimes[n], 0)
		}
		return 300 * time.Second
	}
}

// DefaultEjectionTime returns times from 5 s to 300 s, with jitter.
func DefaultEjectionTime() EjectionTime { return JitteredEjectionTime(5*time.Second, 300*time.Second) }

// DefaultFailureAccrual ejects an endpoint after 5 consecutive failures, or if
// less than 80 % of at least 5 requests succeed within 30 s.
func DefaultFailureAccrual() NewFailurePolicy {
	return AnyOf(
		SuccessRateWithin(0.8, 30*time.Second, 5, DefaultEjectionTime()),
		ConsecutiveFailures(5, DefaultEjectionTime()),
	)
}

// ConsecutiveFailures ejects an endpoint after n consecutive failures. If n is
// less than 1, it counts as 1.
func ConsecutiveFailures(n int, ejectionTime EjectionTime) NewFailurePolicy {
	return func(r Rand) FailurePolicy {
		return &consecutive{limit: max(n, 1), record: record{ejectionTime: ejectionTime, rand: r}}
	}
}

// SuccessRate ejects an endpoint if the success rate of approximately the last
// window requests is below required (0 to 1). It needs at least window
// requests.
func SuccessRate(required float64, window int, ejectionTime EjectionTime) NewFailurePolicy {
	return func(r Rand) FailurePolicy {
		return &rateByCount{required: required, window: max(window, 1), record: record{ejectionTime: ejectionTime, rand: r}}
	}
}

// SuccessRateWithin ejects an endpoint if the success rate within approximately
// the last window is below required (0 to 1). It needs at least minRequests
// requests in this time, and an endpoint that is at least as old as window.
func SuccessRateWithin(required float64, window time.Duration, minRequests int, ejectionTime EjectionTime) NewFailurePolicy {
	return func(r Rand) FailurePolicy {
		return &rateByTime{required: required, window: max(window, parts), min: minRequests, record: record{ejectionTime: ejectionTime, rand: r}}
	}
}

// AnyOf ejects an endpoint if one of the policies does. The longest ejection
// time applies.
func AnyOf(policies ...NewFailurePolicy) NewFailurePolicy {
	return func(r Rand) FailurePolicy {
		made := make(anyOf, len(policies))
		for i, p := range policies {
			made[i] = p(r)
		}
		return made
	}
}

// record counts ejections.
type record struct {
	ejectionTime EjectionTime
	rand         Rand
	count        int
}

func (r *record) next() time.Duration {
	d := r.ejectionTime(r.count, r.rand())
	r.count++
	return d
}

type consecutive struct {
	record
	limit, failures int
}

func (c *consecutive) Success(time.Duration) { c.failures = 0 }

func (c *consecutive) Failure(time.Duration) (time.Duration, bool) {
	c.failures++
	if c.failures < c.limit {
		return 0, false
	}
	return c.next(), true
}

func (c *consecutive) Revived(time.Duration) { c.failures, c.count = 0, 0 }

func (c *consecutive) Spotless() bool { return c.failures == 0 }

func (c *consecutive) CatchUp(uint64, time.Duration, time.Duration) {}

// spotless is the rate from which failures count as forgotten.
const spotless = 0.9999

type rateByCount struct {
	record
	required float64
	window   int
	seen     int
	rate     float64
}

func (p *rateByCount) observe(x float64) {
	if p.seen == 0 {
		p.rate = x
	} else {
		w := math.Exp(-1 / float64(p.window))
		p.rate = x*(1-w) + p.rate*w
	}
	p.seen++
}

func (p *rateByCount) Success(time.Duration) { p.observe(1) }

func (p *rateByCount) Failure(time.Duration) (time.Duration, bool) {
	p.observe(0)
	if p.seen < p.window || p.rate >= p.required {
		return 0, false
	}
	return p.next(), true
}

func (p *rateByCount) Revived(time.Duration) { p.seen, p.rate, p.count = 0, 0, 0 }

func (p *rateByCount) Spotless() bool { return p.seen >= p.window && p.rate >= spotless }

func (p *rateByCount) CatchUp(successes uint64, _, _ time.Duration) {
	if successes > 0 {
		p.rate = 1
	}
}

// parts is into how many pieces the window of request counts is cut.
const parts = 5

// part returns the index of a slice's count. A clock can be negative, as it is under testing/synctest.
func part(slice int64) int64 { return (slice%parts + parts) % parts }

type rateByTime struct {
	record
	required float64
	window   time.Duration
	min      int

	since   time.Duration // it started or was revived
	last    time.Duration
	started bool // a first request was seen
	rate    float64
	counts  [parts]int
	slice   int64 // number of the newest slice
}

func (p *rateByTime) observe(now time.Duration, x float64) {
	slice := int64(now / (p.window / parts))
	switch {
	case slice-p.slice >= parts:
		p.counts = [parts]int{}
		p.slice = slice
	default:
		for p.slice < slice {
			p.slice++
			p.counts[part(p.slice)] = 0
		}
	}
	p.counts[part(p.slice)]++
	if !p.started {
		p.started, p.rate = true, x
		p.last = now
		return
	}
	if now > p.last {
		w := math.Exp(-float64(now-p.last) / float64(p.window))
		p.rate = x*(1-w) + p.rate*w
		p.last = now
	}
}

func (p *rateByTime) Success(now time.Duration) { p.observe(now, 1) }

func (p *rateByTime) Failure(now time.Duration) (time.Duration, bool) {
	p.observe(now, 0)
	n := 0
	for _, c := range p.counts {
		n += c
	}
	if now-p.since < p.window || n < p.min || p.rate >= p.required {
		return 0, false
	}
	return p.next(), true
}

func (p *rateByTime) Revived(now time.Duration) {
	p.started, p.rate, p.count, p.since, p.last = false, 0, 0, now, now
	p.counts, p.slice = [parts]int{}, int64(now/(p.window/parts))
}

func (p *rateByTime) Spotless() bool { return !p.started || p.rate >= spotless }

// CatchUp implements Forgiving. It takes the successes as evenly spread.
func (p *rateByTime) CatchUp(successes uint64, then, now time.Duration) {
	if successes == 0 {
		return
	}
	p.started, p.rate = true, 1
	elapsed := max(now-then, 1)
	p.last = max(p.last, now-elapsed/time.Duration(min(successes, 1<<30)+1))
	slice := p.window / parts
	for i := range time.Duration(parts) {
		// The part of [then, now] that lies in the slice i parts ago.
		number := int64(now/slice) - int64(i)
		from, to := max(then, time.Duration(number)*slice), min(now, time.Duration(number+1)*slice)
		if to <= from {
			break
		}
		if number > p.slice {
			if number-p.slice >= parts {
				p.counts = [parts]int{}
			}
			for s := max(p.slice+1, number-parts+1); s <= number; s++ {
				p.counts[part(s)] = 0
			}
			p.slice = number
		}
		p.counts[part(number)] += int(math.Round(float64(min(successes, 1<<30)) * float64(to-from) / float64(elapsed)))
	}
}

type anyOf []FailurePolicy

func (a anyOf) Spotless() bool {
	for _, p := range a {
		if f, ok := p.(Forgiving); !ok || !f.Spotless() {
			return false
		}
	}
	return true
}

func (a anyOf) CatchUp(successes uint64, then, now time.Duration) {
	for _, p := range a {
		if f, ok := p.(Forgiving); ok {
			f.CatchUp(successes, then, now)
		}
	}
}

func (a anyOf) Success(now time.Duration) {
	for _, p := range a {
		p.Success(now)
	}
}

func (a anyOf) Failure(now time.Duration) (time.Duration, bool) {
	var longest time.Duration
	fired := false
	for _, p := range a {
		if d, fire := p.Failure(now); fire {
			longest, fired = max(longest, d), true
		}
	}
	return longest, fired
}

func (a anyOf) Revived(now time.Duration) {
	for _, p := range a {
		p.Revived(now)
	}
}

// FailFast determines how long an endpoint is ejected after a failed
// connection: Initial at first, and then twice as long each time, with jitter,
// up to Max. Zero values select 1 s and 32 s.
type FailFast struct{ Initial, Max time.Duration }

func (f FailFast) withDefaults() FailFast {
	if f.Initial == 0 {
		f.Initial = time.Second
	}
	if f.Max == 0 {
		f.Max = max(32*time.Second, f.Initial)
	}
	return f
}

func (f FailFast) check() error {
	if f.Initial < 0 || f.Max < f.Initial {
		return fmt.Errorf("balance: fail-fast waits are %v to %v; they need 0 < initial ≤ max", f.Initial, f.Max)
	}
	return nil
}
