package partition

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// noteAttempt adds the attempt of a lease that has ended badly to the history of its task. A task that completes at its
// first attempt never gets here, and has no history to write or to delete.
func (c *Partition) noteAttempt(b *Batch, l *heldLease, text string, parts rows.ErrorParts, failedStep *string, expired bool) {
	// The start is counted back from the end, so the duration is right even if the wall clock was set in between.
	a := rows.Attempt{Number: l.Attempt, StartedAt: c.wall - c.ranFor(l), EndedAt: c.wall,
		Expired: expired, Worker: l.Identity, Error: api.CutError(text, rows.MaxAttemptError)}
	if c.m.Tagged {
		a.Extensions = a.Extensions.WithWorkerVersion(l.Extensions.WorkerVersion())
		a.SetParts(parts)
		if failedStep != nil && l.Constraints.Has(rows.FlagSteps) {
			a.SetFailedStep(*failedStep)
		}
	}
	c.disk.grow(rowOverhead + len(a.Worker) + len(a.Error) + len(a.Extensions))
	// The previous error counts as removed, but it stays until a compaction, and so does its copy in the lease.
	c.disk.grow(2 * len(l.LastError))
	b.PutAttempt(c.m.UID, l.seq, &a)
	c.countLeaseEnd(b, l, rows.KindCounts{Failed: 1})
}

// versionTag has the extensions of a lease whose worker has a version. Keeping the last ones saves encoding them for
// each task.
type versionTag struct {
	version    string
	extensions rows.Extensions
}

// leaseExtensions returns the extensions with which the leases of a poll begin.
func (c *Partition) leaseExtensions(p *Poll) rows.Extensions {
	if !c.m.Tagged {
		return ""
	}
	if p.extensions == "" {
		p.extensions = c.versionExtensions(p)
		if p.Ref.ID != 0 {
			p.extensions = p.extensions.WithPoll(p.Ref)
		}
	}
	return p.extensions
}

func (c *Partition) versionExtensions(p *Poll) rows.Extensions {
	if p.Version == "" {
		return ""
	}
	if c.version.version != p.Version {
		c.version = versionTag{p.Version, rows.Extensions("").WithWorkerVersion(p.Version)}
	}
	return c.version.extensions
}

// runningAttempt returns the attempt of a lease, without an outcome.
func (c *Partition) runningAttempt(l *heldLease) rows.Attempt {
	return rows.Attempt{Number: l.Attempt, StartedAt: c.wall - c.ranFor(l), Worker: l.Identity, Extensions: l.Extensions}
}

// archiveAttempts preserves the ended attempts of a task before they count anew. They must be durable. redrive may be nil.
func (c *Partition) archiveAttempts(b *Batch, seq uint64, ended int32, redrive *rows.Redrive) {
	if !c.keepsExtras() || (ended == 0 && redrive == nil) {
		return
	}
	b.ArchiveAttempts(c.m.UID, seq, ended, redrive)
	b.moved += int(min(ended, rows.KeptAttempts)) * rows.MaxAttemptError
	c.m.LastArchived = max(c.m.LastArchived, seq)
}

// forgetFailures deletes what earlier attempts have left of a task whose attempts count anew.
func (c *Partition) forgetFailures(b *Batch, t *rows.StoredTask) {
	c.forgetLateLease(b, t)
	b.DeleteAttempts(c.m.UID, t.Seq, t.EndedAttempts())
}

func (c *Partition) forgetLateLease(b *Batch, t *rows.StoredTask) {
	if t.Failed() {
		b.DeleteRow(rows.SpaceLate, c.m.UID, t.Seq)
	}
}
