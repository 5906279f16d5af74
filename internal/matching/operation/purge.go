package operation

import (
	"cmp"
	"context"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// nextChunk returns the size of the next chunk of a call that has changed done tasks.
func nextChunk(done int64) int { return int(min(job.FirstChunk+done, job.MaxChunk)) }

func (svc *Service) PurgePartition(ctx context.Context, req *v1.PurgePartitionRequest) (*v1.PurgePartitionResponse, error) {
	id, err := job.PartitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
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
	var before uint64 // tasks added later stay
	purge := func(find findTasks) error {
		call := pace.Call{Retrier: svc.MasterRetrier}
		for {
			var r *partition.Remove
			found, err := svc.withTasks(ctx, id, find, func(tasks []rows.StoredTask, look uint64) partition.AnyRequest {
				r = &partition.Remove{Look: look, Tasks: tasks, Purge: true}
				return r
			})
			before = cmp.Or(before, found.before)
			if job.MasterLost(err) && call.Again(ctx, err) {
				// If the caller had to try again, the purge would begin anew, and take what was added
				// since.
				continue
			}
			if call.End(err); err != nil || len(found.tasks) == 0 {
				return err
			}
			call = pace.Call{Retrier: svc.MasterRetrier}
			resp.Purged += int64(r.Removed)
		}
	}
	err = purge(func(v *storage.View, p job.Partition) (c chunk, err error) {
		m, err := queues.ViewMeta(v, p.ID())
		if err != nil || m == nil {
			return c, err
		}
		c.before = cmp.Or(before, m.NextSeq)
		c.tasks, err = rows.WaitingTasks(v, m, c.before, nextChunk(resp.Purged))
		return c, err
	})
	if err == nil && req.GetIncludeDead() {
		err = purge(func(v *storage.View, p job.Partition) (chunk, error) {
			return deadChunk(v, p, 0, before, nextChunk(resp.Purged))
		})
	}
	if err != nil {
		return nil, failedAfter(resp.GetPurged(), err)
	}
	return resp, nil
}

// failedAfter keeps an error from promising that nothing was done when earlier chunks have changed tasks.
func failedAfter(tasks int64, err error) error {
	if err == nil || tasks == 0 {
		return err
	}
	return reason.Uncertain(err)
}

// findTasks finds the tasks for one write that removes or revives them.
type findTasks func(*storage.View, job.Partition) (chunk, error)

// chunk is what findTasks finds.
type chunk struct {
	tasks []rows.StoredTask
	// before is the sequence number that was next when the first chunk was looked for.
	before uint64
	next   uint64   // where to look for more
	absent []string // ids that were asked for and are not there
	deadAt []int64  // of tasks that were asked for by id
}

// withTasks finds tasks of a partition, hands them to its owner by the call that do makes, and
// returns what it found. Without any, there is no call.
func (svc *Service) withTasks(ctx context.Context, id routing.Partition, find findTasks, do func(tasks []rows.StoredTask, look uint64) partition.AnyRequest) (found chunk, err error) {
	err = svc.With(ctx, id, func(p job.Partition) error {
		found, err = job.Lookup(ctx, p, func(v *storage.View) (chunk, error) { return find(v, p) }, func(c chunk, look uint64) partition.AnyRequest {
			if len(c.tasks) == 0 {
				return nil
			}
			return do(c.tasks, look)
		})
		return err
	})
	return found, err
}

// deadChunk finds dead tasks from a sequence number on that were added before another; 0 is
// that of the next task to be added.
func deadChunk(v rows.View, p job.Partition, from, before uint64, limit int) (c chunk, err error) {
	m, err := queues.ViewMeta(v, p.ID())
	if err != nil || m == nil {
		return c, err
	}
	c.before = cmp.Or(before, m.NextSeq)
	found, next, err := rows.DeadTasks(v, p.UID(), from, limit, api.PageBytes)
	if c.next = next; next == 0 {
		c.next = c.before
	}
	for _, f := range found {
		if f.Seq < c.before {
			c.tasks = append(c.tasks, f.StoredTask)
		}
	}
	return c, err
}
