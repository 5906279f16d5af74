package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// An operator takes back the leases of a group together or not at all. A worker that was left with some of them could
// complete these before the earlier tasks have run again.

// takenBack tracks the leases that one page of a release has ended.
type takenBack struct {
	ids   map[routing.TaskID]bool
	bytes int
	// runs has the leases of each group that has several. It is filled when the page first meets such a group.
	runs map[*keygate.Key][]*heldLease
}

// full reports whether whole groups have made the page as large as one write should be.
func (t *takenBack) full() bool {
	return len(t.ids) >= bulkrules.PageTasks || t.bytes >= bulkrules.PageBytes
}

// runOf returns the group of a lease if that has further leases, and otherwise nil.
func (c *Partition) runOf(l *heldLease) *keygate.Key {
	if k := c.keyOf(l.Constraints); k != nil && k.Ordered() && k.Lanes.Leased > 1 {
		return k
	}
	return nil
}

// takeBack releases a task for an operator, with the other leased tasks of its group, and returns how many that were. They
// do not count as releases, which would say that workers put tasks back.
func (c *Partition) takeBack(b *Batch, l *heldLease, taken *takenBack) int64 {
	run := []*heldLease{l}
	if k := c.runOf(l); k != nil {
		// No index leads from a key to its leases. One pass serves the whole page, during which no lease is granted.
		if taken.runs == nil {
			taken.runs = c.leasedRuns()
		}
		run = taken.runs[k]
	}
	if taken.ids == nil {
		taken.ids = map[routing.TaskID]bool{}
	}
	// The worker may be frozen, and its waiting polls would get the tasks again.
	c.endStalePolls(l.Identity, c.now)
	for _, l := range run {
		c.endAttempt(b, l)
		l.spared = true
		c.putBack(b, l)
		taken.ids[l.ID], taken.bytes = true, taken.bytes+int(l.Size)
	}
	return int64(len(run))
}

// leasedRuns returns the leases of the groups that have several.
func (c *Partition) leasedRuns() map[*keygate.Key][]*heldLease {
	runs := map[*keygate.Key][]*heldLease{}
	for _, l := range c.leases.heap {
		if k := c.runOf(l); k != nil {
			runs[k] = append(runs[k], l)
		}
	}
	return runs
}
