package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// operation is what a call is to a partition.
type operation uint8

// checkCounts compares what a client believes with what is right, at the start of a
// call; calls that wait already are not disturbed.
func checkCounts(right, client *v1.PartitionCounts, id routing.Partition, op operation) error {
	if !queues.Plausible(right) {
		return nil
	}
	switch {
	case id.Number >= right.GetRead():
		return queues.StaleCounts(right, id, "has no partition %d", id.Number)
	case op == opWrite && id.Number >= right.GetWrite():
		return queues.StaleCounts(right, id, "accepts no new tasks in partition %d, which is being emptied", id.Number)
	case !queues.Plausible(client):
		return nil
	case op == opWrite && drifted(client.GetWrite(), right.GetWrite()), op == opRead && drifted(client.GetRead(), right.GetRead()):
		return queues.StaleCounts(right, id, "was called with outdated partition counts (read %d, write %d)", client.GetRead(), client.GetWrite())
	}
	return nil
}

func drifted(client, right int32) bool {
	low, high := float64(min(client, right)), float64(max(client, right))
	return high-low > driftDelta && high > low*driftRatio
}

const (
	opWrite operation = iota // adds
	opStray                  // adds that are passed on to the holder of their key, even if it is being emptied
	opRead                   // polls
	opEnd                    // goes to where its task is, whatever the counts
)

// Allowed drift of a client's count: within driftDelta, or within driftRatio.
const (
	driftDelta = 1
	driftRatio = 1.5
)

// lookUpCounts looks for newer counts in the queue's row when a client may know some:
// it may have heard of a change before the partition. It says whether there are any.
func (e *Engine) lookUpCounts(ctx context.Context, o *runner, client *v1.PartitionCounts) bool {
	mine := o.partitionCounts()
	if v := client.GetVersion(); !queues.Plausible(client) || v < mine.GetVersion() || v == mine.GetVersion() && v > 0 {
		return false // those without a version come from the row alone: either may be the newer
	}
	now, last := e.monotonic(), o.countsAt.Load()
	if now-last < int64(queues.CountsPause) || !o.countsAt.CompareAndSwap(last, now) {
		return false // clients can say anything
	}
	q, err := e.GetRow(ctx, o.id.Namespace, o.id.Queue)
	if err != nil {
		return false
	}
	o.follow(ctx, q)
	return !queues.SameCounts(mine, o.partitionCounts())
}

// follow configures the partition from a row that has just been read. If the partition knows a later one, either two
// reads have overtaken each other, or the row has gone back and has to catch up.
func (o *runner) follow(ctx context.Context, q *v1.StoredQueue) {
	r := o.revision.Load()
	if r == nil || !r.AheadOf(q) {
		o.configure(q)
		return
	}
	// A former owner may remember a queue that has been deleted since.
	err := o.engine.confirm(ctx, o)
	if err == nil {
		err = o.engine.CatchUp(ctx, o.id, *r)
	}
	if err == nil {
		q, err = o.engine.GetRow(ctx, o.id.Namespace, o.id.Queue)
	}
	if err != nil { // The revision stays, so the next read tries again.
		o.engine.log.Debug("cannot compare a partition with its queue", "partition", o.id.String(), "err", err)
		return
	}
	o.configure(q)
}

// partitionCounts are the counts that hold for the owner's queue, as far as the
// partition has heard of them. Nil for a sticky queue.
func (o *runner) partitionCounts() *v1.PartitionCounts { return o.counts.Load() }

// learnCounts takes over counts from the queue's row or its root, unless they are
// older than those that hold.
func (o *runner) learnCounts(c *v1.PartitionCounts) {
	for {
		old := o.counts.Load()
		if queues.OlderCounts(c, old) {
			return
		}
		if o.counts.CompareAndSwap(old, c) {
			if c.GetRead() != old.GetRead() {
				o.internal(countsChanged{})
			}
			return
		}
	}
}

// share is the partition's part of its queue's rate limits.
func (o *runner) share() float64 { return 1 / float64(max(o.partitionCounts().GetRead(), 1)) }
