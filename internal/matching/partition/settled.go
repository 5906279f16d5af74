package partition

// Settled reports whether the partition has nothing to do until a caller comes or time passes. Its answer is that for
// the end of the last turn, so no other event must have been stepped since.
func (c *Partition) Settled() bool {
	for j := range c.jobs.running {
		// Receipts show to nobody, and an operation goes at the pace that its caller has chosen.
		if j.Kind != SweepReceipts && j.Kind != RunOperation {
			return false
		}
	}
	// These calls to other partitions wait there for a caller.
	waiting := c.fwd.away.n
	if c.fwd.offering {
		waiting++
	}
	return c.failure == nil && !c.closing && len(c.pending) == 0 && c.inFlight == 0 && c.underWay <= waiting && c.wake() > 0
}
