package partition

// A restore can freeze a queue at the time of its backup. The clocks keep running, because rates, polls and new rows need
// them. But whatever compares a stored time with the present sees that moment instead, and the timed features that are marked
// as ageing do not run. The stored alarm stays as it is, so all that is overdue happens once the queue is resumed.

// At returns the time by which the queue's tasks are judged when the wall clock shows now, both in unix nanoseconds.
func (s *Settings) At(now int64) int64 {
	if s.FrozenAt != 0 {
		return min(now, s.FrozenAt)
	}
	return now
}

func (c *Partition) frozen() bool { return c.queue.FrozenAt != 0 }

// taskTime is Settings.At on the partition's own clock.
func (c *Partition) taskTime() int64 { return c.queue.At(c.time()+c.drift) - c.drift }
