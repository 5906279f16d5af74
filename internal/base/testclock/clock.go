package testclock

import (
	"sync/atomic"
	"time"
)

// MaxAhead is how far a clock can be advanced in all. It leaves times in nanoseconds far from overflowing.
const MaxAhead = 50 * 365 * 24 * time.Hour

// Clock may be used from any goroutine. A nil Clock is the machine's, and cannot be advanced.
type Clock struct{ ahead atomic.Int64 }

// Ahead returns how far the clock is ahead of the machine's.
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
		if by < 0 || by > MaxAhead-ahead {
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
