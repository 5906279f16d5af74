package balance

import "time"

// staysOnProbation reports whether a node that is no longer listed remains in
// the set, and starts its probation if necessary. b.mu must be held.
func (b *Balancer) staysOnProbation(n *Node) bool {
	if b.config.Probation == 0 || b.closed.Load() {
		return false
	}
	now := b.config.Clock()
	// The end is set before the status is read, so that a concurrent change of
	// status is seen either here or by statusChanged.
	n.probationEnd.CompareAndSwap(never, int64(now+b.config.Probation))
	return n.Status() == Open && b.awaitProbationEnd(n, now)
}

// awaitProbationEnd plans a wake-up for the end of the node's probation, if it
// has one. It returns false if the end has already come.
func (b *Balancer) awaitProbationEnd(n *Node, now time.Duration) bool {
	end := time.Duration(n.probationEnd.Load())
	if now >= end {
		return false
	}
	b.wakeAt(end)
	return true
}

func (n *Node) onProbation() bool { return n.probationEnd.Load() != never }

// reviewProbation removes the nodes whose probation is over, without waiting
// for the lock.
func (b *Balancer) reviewProbation() {
	b.review.Store(true)
	b.settle()
}
