package matching

import (
	"context"
	"sync/atomic"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// enter loads the partition for a client's call, and checks the client's partition counts. It returns the current counts
// unless the client has them.
func (e *Engine) enter(ctx context.Context, h *v1.PartitionHeader, id routing.Partition, op callKind, fn func(*runner.Runner) error) (*v1.PartitionCounts, error) {
	var counts *v1.PartitionCounts
	enter := func(r *runner.Runner) error {
		counts = r.Counts()
		if op != opEnd && h.GetForward() == v1.Forward_FORWARD_UNSPECIFIED && id.Sticky == "" {
			if err := checkCounts(counts, h.GetCounts(), id, op); err != nil {
				if !e.lookUpCounts(ctx, r, h.GetCounts()) {
					return err
				}
				counts = r.Counts()
				if err := checkCounts(counts, h.GetCounts(), id, op); err != nil {
					return err
				}
			}
		}
		return fn(r)
	}
	var err error
	if id.Sticky != "" && op == opWrite {
		err = e.addSticky(ctx, id, enter)
	} else {
		// For a poll, Queues create the queue, but not for one of a sticky worker, which comes here directly.
		err = e.WithRunner(ctx, id, owner.CreateIf(op == opWrite || op != opEnd && id.Sticky != ""), enter)
	}
	if err != nil {
		return nil, err
	}
	if queuerow.SameCounts(counts, h.GetCounts()) {
		counts = nil
	}
	return counts, nil
}

// callKind says how a call is checked against the partition counts.
type callKind uint8

// checkCounts rejects a call whose partition counts are too stale. Calls that are already waiting are not affected.
func checkCounts(right, client *v1.PartitionCounts, id routing.Partition, op callKind) error {
	if !queuerow.Plausible(right) {
		return nil
	}
	switch {
	case id.Number >= right.GetRead():
		return queuerow.StaleCounts(right, id, "has no partition %d", id.Number)
	case op == opWrite && id.Number >= right.GetWrite():
		return queuerow.StaleCounts(right, id, "accepts no new tasks in partition %d, which is being emptied", id.Number)
	case !queuerow.Plausible(client):
		return nil
	case op == opWrite && drifted(client.GetWrite(), right.GetWrite()), op == opRead && drifted(client.GetRead(), right.GetRead()):
		return queuerow.StaleCounts(right, id, "was called with outdated partition counts (read %d, write %d)", client.GetRead(), client.GetWrite())
	}
	return nil
}

func drifted(client, right int32) bool {
	low, high := float64(min(client, right)), float64(max(client, right))
	return high-low > driftDelta && high > low*driftRatio
}

const (
	opWrite callKind = iota // adds
	opStray                 // adds that are passed on to the holder of their key, even if it is being emptied
	opRead                  // polls
	opEnd                   // goes to where its task is, whatever the counts
)

// Allowed drift of a client's count: within driftDelta, or within driftRatio.
const (
	driftDelta = 1
	driftRatio = 1.5
)

// countsReadAt is when a partition last looked for newer counts, on the monotonic clock.
type countsReadAt struct{ atomic.Int64 }

// lookUpCounts looks for newer counts in the queue's row when a client may know some:
// it may have heard of a change before the partition. It reports whether it found any.
func (e *Engine) lookUpCounts(ctx context.Context, r *runner.Runner, client *v1.PartitionCounts) bool {
	mine := r.Counts()
	if v := client.GetVersion(); !queuerow.Plausible(client) || v < mine.GetVersion() || v == mine.GetVersion() && v > 0 {
		return false // those without a version come from the row alone: either may be the newer
	}
	at := background.State[countsReadAt](r)
	now, last := e.Monotonic(), at.Load()
	if now-last < int64(fanout.CountsPause) || !at.CompareAndSwap(last, now) {
		return false // Clients must not be able to force reads.
	}
	_, err := r.Reload(ctx)
	return err == nil && !queuerow.SameCounts(mine, r.Counts())
}
