package retry

import (
	"fmt"
	"math"
	"time"
)

// Backoff is an exponential backoff with jitter. The pause after failed attempt
// n, starting at 1, is
//
//	b = min(Initial * Multiplier^(n-1), Max)
//	pause uniform in [b * (1 - Jitter), b]
//
// The zero value always returns 0. A Backoff is safe for concurrent use if its
// fields are not changed.
type Backoff struct {
	// Initial is the pause after the first failure, without jitter.
	Initial time.Duration
	// Max is the longest pause. 0 means that there is no limit.
	Max time.Duration
	// Multiplier is the factor by which the pause grows with each failure. It
	// is at least 1. Smaller values and NaN count as 1.
	Multiplier float64
	// Jitter is the share of the pause that is random, from 0 to 1. With 1, the
	// pause can be anything from 0 to b.
	Jitter float64
}

// Doubling returns a backoff without jitter that starts at first and doubles up to longest.
func Doubling(first, longest time.Duration) Backoff {
	return Backoff{Initial: first, Max: longest, Multiplier: 2}
}

// After returns the pause that follows previous, without jitter, for callers that keep the last
// pause instead of the number of attempts. It is at least Initial, and at most Max.
func (b Backoff) After(previous time.Duration) time.Duration {
	first := b.Base(1)
	b.Initial = previous
	return max(first, b.Base(2))
}

// Delay returns the pause after the given attempt has failed, starting at 1.
// Smaller numbers count as 1. random is a uniform number in [0, 1) that
// determines the jitter; 0 gives the longest pause.
//
// The result is never negative and never more than Max.
func (b Backoff) Delay(attempt int, random float64) time.Duration {
	wait := b.base(attempt)
	if b.Jitter > 0 && random > 0 {
		wait -= wait * min(b.Jitter, 1) * min(random, 1)
	}
	return duration(wait)
}

// Base returns the pause after the given attempt without jitter, which is the
// longest that Delay can return.
func (b Backoff) Base(attempt int) time.Duration { return duration(b.base(attempt)) }

func (b Backoff) base(attempt int) float64 {
	wait := float64(max(b.Initial, 0))
	if attempt > 1 && b.Multiplier > 1 {
		// math.Pow reaches +Inf for large attempts, which the bounds below cut; 0
		// times that would be NaN.
		if wait > 0 {
			wait *= math.Pow(b.Multiplier, float64(attempt-1))
		}
	}
	if b.Max > 0 {
		wait = min(wait, float64(b.Max))
	}
	return min(wait, math.MaxInt64)
}

// duration converts nanoseconds, cut to what a time.Duration can hold.
func duration(ns float64) time.Duration {
	if ns >= math.MaxInt64 {
		return math.MaxInt64
	}
	return time.Duration(ns)
}

// Check returns an error that names the first field that is out of range, or
// nil.
func (b Backoff) Check() error {
	switch {
	case b.Initial < 0:
		return fmt.Errorf("retry: initial backoff is %v; it must not be negative", b.Initial)
	case b.Max < 0:
		return fmt.Errorf("retry: max backoff is %v; it must not be negative", b.Max)
	case b.Max > 0 && b.Initial > b.Max:
		return fmt.Errorf("retry: initial backoff %v is more than max backoff %v", b.Initial, b.Max)
	case !(b.Multiplier >= 1) || math.IsInf(b.Multiplier, 0):
		return fmt.Errorf("retry: multiplier is %v; it must be a number of at least 1", b.Multiplier)
	case !(b.Jitter >= 0 && b.Jitter <= 1):
		return fmt.Errorf("retry: jitter is %v; it must be between 0 and 1", b.Jitter)
	}
	return nil
}
