package raftengine

import "time"

// stamp gives commands their time. It is that of the clock, but never earlier than the previous
// one, even after a restart with a clock that was set back. It is guarded by the lock of the queue.
type stamp struct {
	now  func() time.Time
	last int64
}

func (s *stamp) next() time.Time {
	if t := s.now().UnixNano(); t > s.last {
		s.last = t
	}
	return time.Unix(0, s.last)
}

func (s *stamp) catchUp(t int64) { s.last = max(s.last, t) }
