package bulk

import (
	"context"
	"errors"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// windowsAtOnce bounds the claim expiries that one lookup reads.
const windowsAtOnce = 2000

// PurgePartition removes the tasks that are waiting when it begins, and the dead ones if asked to.
func (svc *Service) PurgePartition(ctx context.Context, req *v1.PurgePartitionRequest) (*v1.PurgePartitionResponse, error) {
	id, err := background.PartitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	resp := &v1.PurgePartitionResponse{}
	if !svc.InMemory(id) {
		// Loading a partition without tasks would cost a write and memory for nothing.
		if m, _, err := svc.StoredMeta(ctx, id); err != nil || m.Counts.Tasks() == 0 {
			return resp, err
		}
	}
	c := &change{svc: svc, id: id, before: req.GetBefore(), request: func(tasks []rows.StoredTask, look uint64) (partition.AnyRequest, *int) {
		r := &partition.Remove{Look: look, Tasks: tasks, Purge: true}
		return r, &r.Removed
	}}
	err = c.purge(ctx, func(v rows.View, m *rows.Meta) (chunk, error) {
		// Held tasks come first, because removing the others would release them.
		if held, err := c.next(rows.Sources{Held: true}, 0)(v, m); err != nil || len(held.tasks) > 0 {
			return held, err
		}
		return c.next(rows.Sources{Fresh: true, Scheduled: true}, 0)(v, m)
	})
	if err == nil && req.GetIncludeDead() {
		err = c.purge(ctx, func(v rows.View, m *rows.Meta) (chunk, error) { return c.next(rows.Sources{Dead: true}, 0)(v, m) })
	}
	if err == nil && c.changed > 0 {
		err = svc.With(ctx, id, func(p background.Partition) error { return forgetVoidWindows(ctx, p) })
	}
	if err != nil {
		return nil, failedAfter(c.changed, err)
	}
	resp.Purged = c.changed
	resp.Started = min(c.flagged, c.changed)
	return resp, nil
}

// forgetVoidWindows deletes the last rows that have the keys and the unique values of purged tasks.
func forgetVoidWindows(ctx context.Context, p background.Partition) error {
	type page struct {
		expiries []rows.ListedExpiry
		next     []byte
	}
	for from := []byte(nil); ; {
		read := func(v *storage.View) (pg page, err error) {
			pg.expiries, pg.next, err = rows.ClaimExpiriesFrom(v, p.UID(), from, windowsAtOnce)
			return pg, err
		}
		pg, err := background.Lookup(ctx, p, read, func(pg page, look uint64) partition.AnyRequest {
			forget := &partition.ForgetNames{Look: look}
			for _, e := range pg.expiries {
				if e.Void {
					forget.Windows = append(forget.Windows, e.ClaimExpiry)
				}
			}
			if len(forget.Windows) == 0 {
				return nil
			}
			return forget
		})
		if from = pg.next; err != nil || from == nil {
			return err
		}
	}
}

// purge removes chunks until find has none. It outlasts the loss of a master: if the caller had to try again, the purge
// would begin anew and take the tasks added since.
func (c *change) purge(ctx context.Context, find findTasks) error {
	unsure := false
	for call := (pace.Call{Retrier: c.svc.MasterRetrier}); ; {
		found, err := c.once(ctx, countingStarted(find))
		if background.MasterLost(err) && call.Again(ctx, err) {
			unsure = unsure || errors.Is(err, shard.OutcomeUnknown)
			continue
		}
		if call.End(err); err != nil || len(found.tasks) == 0 {
			return background.AfterTries(err, unsure)
		}
		call = pace.Call{Retrier: c.svc.MasterRetrier}
	}
}
