package matching

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (e *Engine) DropPartition(ctx context.Context, req *v1.DropPartitionRequest) (*v1.DropPartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	if _, ok, err := e.StoredMeta(ctx, id); err != nil {
		return nil, err
	} else if r := e.Present(id); !ok && r == nil {
		return &v1.DropPartitionResponse{}, nil
	}
	resp := &v1.DropPartitionResponse{}
	err = e.WithRunner(ctx, id, owner.ToDrop, func(r *runner.Runner) (err error) {
		resp.Tasks, err = e.drop(ctx, r, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// lastMessagesTime is how long a deletion waits for the outbox, since other queues may be waiting for its messages, and how long
// it waits for other queues to fetch their receipts.
const lastMessagesTime = 2 * time.Second

// drop closes a partition and deletes its rows. kept is above 0 if it cannot do that yet.
func (e *Engine) drop(ctx context.Context, r *runner.Runner, req *v1.DropPartitionRequest) (kept int64, err error) {
	if !req.GetLeaveIds() {
		_ = messaging.Await(ctx, r, "", lastMessagesTime)
	}
	d := &partition.Drop{Force: req.GetForce(), Retire: req.GetLeaveIds()}
	if err := r.Do(ctx, d); err != nil {
		r.Stop() // It may have been carried out all the same.
		return 0, err
	}
	if d.Tasks > 0 && req.GetLeaveIds() {
		return d.Tasks, nil
	}
	if d.Tasks > 0 {
		// The partition does not know how many tasks its outbox has. The number is only for the user, who is refused in any case.
		left, _ := background.View(ctx, r, func(v *storage.View) (int64, error) {
			n, _, err := rows.TasksInOutbox(v, r.UID())
			return n, err
		})
		return max(d.Tasks, left), nil
	}
	// The closed partition applies no more messages, but still tells their sources which ones it has applied.
	if q, err := e.GetRow(ctx, r.ID().Namespace, r.ID().Queue); err != nil || q.GetDeleting() {
		e.AwaitSources(ctx, r.ID(), lastMessagesTime)
	}
	err = e.WhileDeleting(ctx, r, func() (err error) {
		e.Activity.Deleted(background.QueueOf(r.ID()))
		kept, err = e.dropRows(ctx, r.ID(), r.UID(), r.RangeID(), d.Young, req)
		return err
	})
	return kept, err
}

// dropRows deletes the rows of a partition without an owner, as far as nobody needs them. kept is above 0 if the
// request has to be repeated later.
func (e *Engine) dropRows(ctx context.Context, id routing.Partition, uid, rangeID uint64, young bool, req *v1.DropPartitionRequest) (kept int64, err error) {
	if !req.GetForce() {
		if streams, err := e.StoredStreams(ctx, id); err != nil || len(streams) > 0 {
			return int64(len(streams)), err
		}
		if req.GetLeaveIds() {
			if needed, err := e.CountsForOperation(ctx, id); err != nil || needed {
				return 1, err
			}
		}
		owed, err := e.OwesReceipts(ctx, id, nil)
		if err != nil || req.GetLeaveIds() && (young || owed) {
			return 0, err // see DropLeft
		}
		if owed {
			// Another queue must not keep this one from being deleted. Its tasks then count as never having arrived.
			if q, err := e.GetRow(ctx, id.Namespace, id.Queue); !q.GetDeleting() {
				return 1, err
			}
		}
	} else if err := e.SendLastNotes(ctx, id); err != nil {
		return 0, err
	} else if err := e.CancelChildren(ctx, id); err != nil {
		return 0, err
	} else if err := e.SendLastReports(ctx, id); err != nil {
		return 0, err
	}
	return 0, e.StoreError(fence.Drop(ctx, e.Router, id, uid, rangeID))
}

// DropStored drops a partition if there is no task, without its owner, who is fenced by it.
func (e *Engine) DropStored(ctx context.Context, id routing.Partition) (empty bool, err error) {
	m, err := fence.Take(ctx, e.Router, id)
	if err != nil {
		return false, e.StoreError(err)
	}
	if m.Counts.Tasks() > 0 || m.Kept.Tasks > 0 || m.FirstJournalTimer != 0 {
		return false, nil
	}
	if windows, err := e.holdsAnyKey(ctx, id); err != nil || windows {
		e.LoadPartitions(ctx, []routing.Partition{id}) // Only an owner deletes those that have closed.
		return false, err
	}
	kept, err := e.dropRows(ctx, id, m.UID, m.RangeID, m.Young(e.Early()) || m.StatsHour != 0, &v1.DropPartitionRequest{LeaveIds: true})
	return err == nil && kept == 0, err
}

// holdsAnyKey reports whether the rows of a partition have a key or a unique value.
func (e *Engine) holdsAnyKey(ctx context.Context, id routing.Partition) (bool, error) {
	return views.Stored(ctx, e.Queues, id, func(v *storage.View, uid uint64) (found bool, err error) {
		err = rows.Holdings(v, uid, func(string) bool { found = true; return false })
		return found, err
	})
}

// A retired partition keeps its task IDs for a while, because a repeated add that reaches another partition is looked up there.

// DropLeft deletes the remaining rows of retired partitions once they are no longer needed.
func (e *Engine) DropLeft(ctx context.Context, home routing.Partition, now int64) {
	row, err := e.GetRow(ctx, home.Namespace, home.Queue)
	if err != nil || row.GetLeftPartitions() == 0 {
		return
	}
	for n := queuerow.CountsOf(row).GetRead(); n < row.GetLeftPartitions(); n++ {
		m, ok, err := e.StoredMeta(ctx, home.Sibling(n))
		if err != nil || ok && m.Young(now) {
			return
		}
		if ok {
			if m.StatsHour != 0 && e.adoptStats(ctx, home, home.Sibling(n), m.UID) != nil {
				return
			}
			if tasks, err := e.Queues.DropPartition(ctx, home.Sibling(n), false); err != nil || tasks > 0 {
				return
			}
		}
	}
	_, err = e.ChangeRow(ctx, home.Namespace, home.Queue, func(now *v1.StoredQueue) error {
		if now.GetLeftPartitions() == row.GetLeftPartitions() && now.GetReadPartitions() == row.GetReadPartitions() { // else it was changed meanwhile
			now.LeftPartitions = 0
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		e.Log.Warn("cannot clear the previous partition counts of a queue", "queue", home.String(), "err", err)
	}
}

// adoptStats copies the statistics of a retired partition to its root.
func (e *Engine) adoptStats(ctx context.Context, root, retired routing.Partition, uid uint64) error {
	return e.EachKindHours(ctx, retired, rows.HourOf(e.Early())-rows.StatsHours, func(page []rows.KindHour) error {
		return e.WithRunner(ctx, root, owner.ToUse, func(r *runner.Runner) error {
			return r.Do(ctx, &partition.AdoptStats{Origin: uid, Rows: page})
		})
	})
}
