package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// A worker that dies takes all its leases with it, and nobody knows which task was to blame. They all become suspects, which
// workers start only a few at a time. A suspect that is lost again, or has one attempt left, has to run alone. A suspect's attempt counts
// only once the worker says that it begins, so no crash of another task can be its death. docs/reference/protocol.md has the worker's part.

const (
	// aloneFrom is the suspicion from which a task runs alone.
	aloneFrom = 2
	// maxSuspects is how many a partition remembers. Further ones are retried like any other task.
	maxSuspects = 250_000
)

type suspects struct {
	enabled bool // by the feature level
	bySeq   map[uint64]rows.Suspicion
}

// suspect notes that a lease is about to end without a word from its worker.
func (c *Partition) suspect(b *Batch, l *heldLease) {
	s := &c.suspects
	if !s.enabled || (len(s.bySeq) >= maxSuspects && s.bySeq[l.seq] == 0) {
		return
	}
	if s.bySeq == nil {
		s.bySeq = map[uint64]rows.Suspicion{}
	}
	s.bySeq[l.seq] = min(s.bySeq[l.seq]+1, aloneFrom)
	c.m.Suspects = true
	b.PutRow(rows.SpaceSuspects, c.m.UID, l.seq, s.bySeq[l.seq])
	c.stats.count(c.now, StatSuspected, 1)
}

// acquit forgets the suspicion of a task that has ended or died, or whose worker has survived it.
func (c *Partition) acquit(b *Batch, seq uint64) {
	if _, ok := c.suspects.bySeq[seq]; ok {
		b.DeleteRow(rows.SpaceSuspects, c.m.UID, seq)
		delete(c.suspects.bySeq, seq)
		c.m.Suspects = len(c.suspects.bySeq) > 0
	}
}

// isolate reports whether the task of a new lease is a suspect, and marks the lease if so.
func (c *Partition) isolate(l *heldLease) bool {
	n := c.suspects.bySeq[l.seq]
	if n >= aloneFrom || (n > 0 && lastAttempt(l.Attempt, c.maxAttempts(l))) {
		l.SetIsolation(rows.NotBegun | rows.Alone)
	} else if n > 0 {
		l.SetIsolation(rows.NotBegun)
	}
	return n > 0
}

// verdict is the end of the error of an attempt that its worker has not reported.
func (l *heldLease) verdict() string {
	if l.Isolation() != rows.Alone {
		return ""
	}
	return "; the task was running alone because no worker had answered for an earlier attempt either, so it probably hangs, crashes its process or runs out of memory"
}
