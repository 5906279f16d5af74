package partition

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// leaseGrace is how much longer than its deadline a lease lasts, at most, if the partition is loaded during it. The
	// worker may have had no owner to reach, and the clocks of the nodes differ.
	leaseGrace = rows.ClockError
	// ownerless is how much of the time without an owner counts towards leases. The grace gives as much back.
	ownerless = leaseGrace
)

// loadLeases takes over the leases of the previous owner and postpones their deadlines by a duration.
func (c *Partition) loadLeases(all []rows.StoredLease, by int64) {
	// The new deadlines may need several batches, and this owner may fail between them. The next one recognises from
	// the note of the partition's time how long there was no owner, and postpones again. A new note would hide that
	// from it, and the leases that were not rewritten yet would end at once. So no batch before the last of these has a
	// note.
	c.noteFrom = math.MaxUint64
	for _, l := range all {
		// A lease that was postponed by a previous owner who then failed must not be postponed twice. No lease needs
		// more than its full duration from now.
		l.Deadline = min(l.Deadline+by, c.time()+l.Duration)
		// The row keeps the deadline without the grace, so frequent reloads do not add it again and again.
		held := &heldLease{seq: l.Seq, Lease: l.Lease}
		held.ends = held.endAt(l.Deadline+leaseGrace, by+leaseGrace)
		c.leases.add(held)
		if by > 0 {
			c.open().PutRow(rows.SpaceLeases, c.m.UID, l.Seq, &held.Lease)
		}
	}
	c.noteFrom = c.batches // the last of them, which is still open
}
