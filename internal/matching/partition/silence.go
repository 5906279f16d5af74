package partition

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
)

// A lease says when a task may be given to another worker, and can be an hour long. Whether its worker is still at work
// is a different question, on which only explanations, the workers wanted and a filter depend. So it is answered sooner,
// and only when somebody asks.

const (
	// missedHeartbeats is after how many of its promised intervals without an extension a worker is silent.
	missedHeartbeats = 2
	// leastSilence is the shortest time after which a worker that has promised nothing is.
	leastSilence = int64(meter.LeastSilence)
)

// Silence sums up the leases of silent workers.
type Silence struct {
	Tasks int64
	// Identities has at most Limits.Pollers workers.
	Identities map[string]struct{}
	// For is the shortest of the silences, and Left the longest time until one of the leases expires.
	For, Left time.Duration
}

// noteExtension lets an extension count for all leases of a group. They are taken back together, so none may be silent
// while the worker is at work on another.
func (c *Partition) noteExtension(l *heldLease) {
	if k := c.runOf(l); k != nil {
		if c.leases.extendedAt == nil {
			c.leases.extendedAt = map[string]int64{}
		}
		c.leases.extendedAt[k.Name] = c.now
	}
}

// sinceRenewal returns the nanoseconds since a lease was granted, or it or another one of its group was extended.
func (c *Partition) sinceRenewal(l *heldLease) int64 {
	// A deadline counts from the grant or the last extension. Before the partition was loaded, the worker may have had
	// nobody to reach.
	since := min(c.time()-(l.Deadline-l.Duration), c.now-c.stats.started)
	if at, ok := c.leases.extendedAt[l.Constraints.GetKey()]; ok {
		return min(since, c.now-at)
	}
	return since
}

// silenceOf returns for how long the worker of a lease has been silent, or 0 if it counts as working.
func (c *Partition) silenceOf(l *heldLease) time.Duration {
	if l.Restored() {
		return 0 // Its worker has no way to be heard.
	}
	silence := c.sinceRenewal(l)
	if l.Heartbeat > 0 {
		if silence <= missedHeartbeats*int64(l.Heartbeat)*int64(time.Second) {
			return 0
		}
		return time.Duration(silence)
	}
	// Without a promise, it takes other workers to show that tasks are still done much sooner. If none completes any, all
	// may be waiting for the same service.
	longest, known := c.meter.Longest()
	timeout := max(longest, leastSilence)
	if !known || c.stats.total[StatCompleted]+c.stats.total[StatSuspended] == 0 || silence-(c.now-c.stats.completedAt) <= timeout {
		return 0
	}
	if r, ok := c.history.Get(l.Identity); ok && (r.Waiting > 0 || c.stats.completedAt-max(r.Last, r.FinishedAt) <= timeout) {
		return 0
	}
	return time.Duration(silence)
}

// unheardOf returns for how long nothing has been heard of a lease without a promise, or 0 unless that is unusually long.
// This proves nothing: a worker need not poll while it is at work, whatever room it has, and one that shuts down closes its
// polls but finishes its tasks.
func (c *Partition) unheardOf(l *heldLease) time.Duration {
	longest, _ := c.meter.Longest()
	if since := c.sinceRenewal(l); l.Heartbeat == 0 && !l.Restored() && since > max(longest, leastSilence) {
		return time.Duration(since)
	}
	return 0
}

// leftOf returns the time until a lease expires, which is more than 0.
func (c *Partition) leftOf(l *heldLease) time.Duration { return time.Duration(max(l.ends-c.time(), 1)) }

// addSilent adds a lease to s if its worker is silent, and reports whether it is.
func (c *Partition) addSilent(s *Silence, l *heldLease) bool {
	silence := c.silenceOf(l)
	if silence == 0 {
		return false
	}
	if s.Tasks++; s.Tasks == 1 {
		s.Identities, s.For = map[string]struct{}{}, silence
	}
	s.For, s.Left = min(s.For, silence), max(s.Left, c.leftOf(l))
	if len(s.Identities) < c.limits.Pollers {
		s.Identities[l.Identity] = struct{}{}
	}
	return true
}

// silentLeases returns the sequence numbers of the tasks whose leases are unattended, in ascending order.
func (c *Partition) silentLeases() (seqs []uint64) {
	for seq, l := range c.leases.bySeq {
		if c.unattended(l) {
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	return seqs
}
