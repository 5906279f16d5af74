package testclock

import (
	"fmt"
	"sync/atomic"
	"time"
)

// MaxAhead is how far a clock can be advanced in all. It leaves times in nanoseconds far from overflowing.
const MaxAhead = 50 * 365 * 24 * time.Hour

// Clock may be used from any goroutine. A nil Clock is the machine's, and cannot be advanced.
type Clock struct {
	ahead atomic.Int64
	// start is what ahead was before the first advance.
	start time.Duration
}

// Times are stored as nanoseconds since 1970, so a clock needs room on both sides for retentions and delays.
const (
	firstYear = 1980
	lastYear  = 2100
)

// StartingAt returns a clock that shows the given time now.
func StartingAt(at time.Time) (*Clock, error) {
	year := at.UTC().Year()
	if year < firstYear || year > lastYear {
		return nil, fmt.Errorf("a test clock must start in the years %d to %d, not in %d", firstYear, lastYear, year)
	}
	c := &Clock{start: time.Until(at)}
	c.ahead.Store(int64(c.start))
	return c, nil
}

// Left returns how much further the clock can be advanced.
func (c *Clock) Left() time.Duration { return MaxAhead - (c.Ahead() - c.start) }

// Ahead returns how far the clock is ahead of the machine's. It is negative for one that is behind.
func (c *Clock) Ahead() time.Duration {
	if c == nil {
		return 0
	}
	return time.Duration(c.ahead.Load())
}

// Now returns the time.
func (c *Clock) Now() time.Time { return time.Now().Add(c.Ahead()) }

// Advance moves the clock forward. It refuses to go back, or beyond MaxAhead.
func (c *Clock) Advance(by time.Duration) (ok bool) {
	for {
		ahead := c.Ahead()
		if by < 0 || by > MaxAhead-(ahead-c.start) {
			return false
		}
		if c.ahead.CompareAndSwap(int64(ahead), int64(ahead+by)) {
			return true
		}
	}
}

// Shift returns a clock in nanoseconds that is as far ahead of another as c is. For a nil Clock, that is the other itself.
func (c *Clock) Shift(read func() int64) func() int64 {
	if c == nil {
		return read
	}
	return func() int64 { return read() + c.ahead.Load() }
}
