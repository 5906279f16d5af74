package clustertime

import (
	"sync/atomic"
	"time"
)

// Tolerance is by how much clocks may differ and still agree. It is more than clocks that are kept right ever differ, and than
// messages are under way.
const Tolerance = 5 * time.Second

// Clock may be used from any goroutine. It shows the machine's time until it is first set, and a nil Clock always does.
type Clock struct {
	// Machine replaces the machine's wall clock in tests.
	Machine func() time.Time

	setting atomic.Pointer[setting]
}

type setting struct {
	// showed is the time in unix nanoseconds at the moment at, of which only the monotonic reading counts.
	showed int64
	at     time.Time
	// followsMachine says that the machine's clock counts for as long as it stays within the Tolerance.
	followsMachine bool
}

// Now returns the time, without a monotonic reading. It is for dates, not for measuring how long something takes.
func (c *Clock) Now() time.Time { return time.Unix(0, c.UnixNano()) }

// UnixNano is Now in unix nanoseconds.
func (c *Clock) UnixNano() int64 {
	machine, now := c.read()
	if c == nil {
		return machine
	}
	s := c.setting.Load()
	if s == nil {
		return machine
	}
	steady := s.timeAt(now)
	if s.followsMachine && time.Duration(machine-steady).Abs() <= Tolerance {
		return machine
	}
	return steady
}

// Reading compares the machine's clock with a Clock at one moment.
type Reading struct {
	// Machine is the machine's time.
	Machine time.Time
	// Ahead is how far that is ahead of the time that the Clock was last set to, carried on by the monotonic clock.
	Ahead time.Duration

	at time.Time
}

// Read returns a reading, for Set.
func (c *Clock) Read() Reading {
	machine, now := c.read()
	r := Reading{Machine: time.Unix(0, machine), at: now}
	if s := c.setting.Load(); s != nil {
		r.Ahead = time.Duration(machine - s.timeAt(now))
	}
	return r
}

// Set says by how much the machine's clock was ahead at a reading. With 0, the Clock follows the machine's again. It takes a
// reading because the machine's clock may have been set since it was judged.
func (c *Clock) Set(r Reading, ahead time.Duration) {
	c.setting.Store(&setting{showed: r.Machine.Add(-ahead).UnixNano(), at: r.at, followsMachine: ahead == 0})
}

func (c *Clock) read() (machine int64, now time.Time) {
	now = time.Now()
	if c != nil && c.Machine != nil {
		return c.Machine().UnixNano(), now
	}
	return now.UnixNano(), now
}

func (s *setting) timeAt(now time.Time) int64 { return s.showed + int64(now.Sub(s.at)) }
