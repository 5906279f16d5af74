package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Kinds is a partition's part in finding the kinds that no worker of its queue takes. It cannot tell that alone, because a
// worker may be known only to another partition.
type Kinds struct {
	// Taken has the kinds that the workers here take.
	Taken map[string]bool
	// Waiting counts the lingering tasks of up to surveyedKinds other kinds.
	Waiting map[string]int64
}

// kindsOf compares the ready tasks with the kinds of some workers. It returns nil if one of them may take every kind.
func (c *Partition) kindsOf(workers map[string]struct{}) *Kinds {
	if len(workers) >= c.limits.Pollers {
		return nil // There may be more.
	}
	taken := c.history.Taken(workers)
	if taken == nil {
		return nil
	}
	k := &Kinds{Taken: taken, Waiting: map[string]int64{}}
	// The history forgets a pool that has been too busy to poll.
	for _, l := range c.leases.heap {
		if !c.unattended(l) {
			k.Taken[l.taskKind()] = true
		}
	}
	c.ready.Lingering(c.wall-lingersAfter, func(t *ready.Task) {
		if kind := rows.BodyKind(t.Body); !k.Taken[string(kind)] && (len(k.Waiting) < surveyedKinds || k.Waiting[string(kind)] > 0) {
			k.Waiting[string(kind)]++
		}
	})
	return k
}

// noteBusyWorkers keeps the history from forgetting workers that do not poll because they are busy with long tasks.
func (c *Partition) noteBusyWorkers() {
	for _, l := range c.leases.heap {
		if w, _ := c.history.Get(l.Identity); w.OnlyKinds && !c.unattended(l) {
			c.history.Busy(l.Identity, c.now)
		}
	}
}
