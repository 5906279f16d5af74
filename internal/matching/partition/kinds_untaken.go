package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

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
	lists := map[*kindList]bool{}
	for identity := range workers {
		r := c.history.by[identity]
		if r == nil || !r.onlyKinds || r.kinds == nil {
			return nil
		}
		lists[r.kinds] = true
	}
	k := &Kinds{Taken: map[string]bool{}, Waiting: map[string]int64{}}
	for list := range lists {
		for _, kind := range list.kinds {
			k.Taken[kind] = true
		}
	}
	// The history forgets a pool that has been too busy to poll.
	for _, l := range c.leases.heap {
		if c.silenceOf(l) == 0 {
			k.Taken[l.taskKind()] = true
		}
	}
	c.eachLingering(func(t *task) {
		if kind := rows.BodyKind(t.body); !k.Taken[string(kind)] && (len(k.Waiting) < surveyedKinds || k.Waiting[string(kind)] > 0) {
			k.Waiting[string(kind)]++
		}
	})
	return k
}

// eachLingering visits the ready tasks in memory that have waited for lingersAfter, in no particular order.
func (c *Partition) eachLingering(visit func(*task)) {
	consider := func(t *task) {
		if !t.gone && c.wall-t.readyAt >= lingersAfter {
			visit(t)
		}
	}
	for i := range c.ready.lanes {
		c.ready.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				consider(k.at(n))
			}
		})
	}
	for _, t := range c.ready.due {
		consider(t)
	}
}

// noteBusyWorkers keeps the history from forgetting workers that do not poll because they are busy with long tasks.
func (c *Partition) noteBusyWorkers() {
	for _, l := range c.leases.heap {
		if r := c.history.by[l.Identity]; r != nil && r.onlyKinds && c.silenceOf(l) == 0 {
			r.busyAt = c.now
		}
	}
}
