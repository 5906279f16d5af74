package fanout

import (
	"context"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FindTasks looks up a unique value or an ID; see TaskService. It reads all partitions, because a kept task stays where it has
// ended, and loads none.
func (q *Queues) FindTasks(ctx context.Context, req *v1.FindTasksRequest) (*v1.FindTasksResponse, error) {
	queues, more, err := q.namedOrReadable(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	best := map[string]*rows.Found{}
	err = q.eachTaskPartition(ctx, queues, func(ctx context.Context, _ *v1.StoredQueue, id routing.Partition) error {
		f, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) (*rows.Found, error) { return findRequested(v, uid, req) })
		mu.Lock()
		defer mu.Unlock()
		if f != nil && f.Outranks(best[id.Queue]) {
			f.Body = rows.Body{}
			best[id.Queue] = f
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// A task that has moved is named only where it is now.
	arrived := map[routing.TaskID]bool{}
	for _, f := range best {
		arrived[f.ID] = arrived[f.ID] || f.Ended != rows.EndingMoved
	}
	resp := &v1.FindTasksResponse{MoreQueues: more}
	for _, row := range queues {
		if f := best[row.GetName()]; f != nil && (f.Ended != rows.EndingMoved || !arrived[f.ID]) {
			resp.Tasks = append(resp.Tasks, &v1.TaskRef{Id: f.ID.String(), Queue: row.GetName(), Key: req.GetKey()})
		}
	}
	return resp, nil
}

func findRequested(v rows.View, uid uint64, req *v1.FindTasksRequest) (*rows.Found, error) {
	if req.GetUnique() != "" {
		return rows.FindNamed(v, uid, rows.UniqueName{Key: req.GetKey(), Value: req.GetUnique()}, req.GetKind())
	}
	id, err := apierr.ParseUUID(req.GetId())
	if err != nil {
		return nil, err
	}
	f, ok, err := rows.FindOutcome(v, uid, id)
	if !ok {
		return nil, err
	}
	return &f, err
}
