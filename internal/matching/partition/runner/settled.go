package runner

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// Settled has the partition read the clock, which may have been advanced, and reports whether it has done all that is due.
func (r *Runner) Settled(ctx context.Context) bool {
	r.ring() // The timer was set by the time before.
	settled := make(chan bool, 1)
	r.Post(partition.Visit(func(c *partition.Partition) {
		t := &r.loop.turn
		settled <- len(t.results)+len(t.calls) == 1 && c.Settled()
	}))
	select {
	case ok := <-settled:
		return ok
	case <-r.exited:
	case <-ctx.Done():
	}
	return false
}

// JobsBegun counts the background jobs of the node. Work passes from one partition to another only through them.
func (env *Env) JobsBegun() uint64 { return env.jobsBegun.Load() }
