package runner

import (
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// cork holds back the writes of a node's partitions for the few microseconds of a Group.
type cork struct {
	mu      sync.Mutex
	groups  int
	waiting []corked
}

type corked struct {
	runner *Runner
	batch  *partition.Batch
}

// intercept reports whether it has kept the write.
func (c *cork) intercept(r *Runner, b *partition.Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups > 0 {
		c.waiting = append(c.waiting, corked{r, b})
	}
	return c.groups > 0
}

// Group submits requests whose writes are to reach the store together, and so share a sync. Those for one partition share a
// turn too. Nothing may block between Env.Group and End.
type Group struct {
	cork  *cork
	woken []*Runner
}

// Group begins a group. Whatever is submitted until its end belongs to it.
func (env *Env) Group() Group {
	env.cork.mu.Lock()
	defer env.cork.mu.Unlock()
	env.cork.groups++
	return Group{cork: &env.cork}
}

// Submit is Runner.Submit, but leaves the turn to End.
func (g *Group) Submit(r *Runner, req partition.AnyRequest) error {
	woken, err := r.submit(req, true, r.env.Limits.PendingCalls)
	if woken {
		g.woken = append(g.woken, r)
	}
	return err
}

// End takes the turns and sends the writes. It sends those of other groups too, or groups that overlap could hold them for ever.
func (g *Group) End() {
	for _, r := range g.woken {
		r.takeOneTurn()
	}
	c := g.cork
	c.mu.Lock()
	defer c.mu.Unlock() // A later write of the same partition must not overtake these.
	c.groups--
	for _, w := range c.waiting {
		w.runner.write(w.batch)
	}
	clear(c.waiting)
	c.waiting = c.waiting[:0]
}
