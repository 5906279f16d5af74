package bulk

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Redriving into another queue. It takes dead letters as well as dead tasks, since that is how they get back.

// movableByID is deadByID for a redrive into another queue.
func movableByID(v rows.View, uid uint64, ids []routing.TaskID) (chunk, error) {
	c, err := deadByID(v, uid, ids, true)
	links := dependrules.Links{View: v, UID: uid}
	for i := 0; i < len(c.tasks) && err == nil; i++ {
		var linked bool
		if linked, err = links.Has(&c.tasks[i]); linked && err == nil {
			id := c.tasks[i].ID.String()
			err = reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"task": id},
				"task %s is linked by a dependency, by steps or to a caller, and a move would cut that link; redrive it in its own queue", id)
		}
	}
	return c, err
}

// redriveTo is RedrivePartition for a request that names another queue and no ids.
func (svc *Service) redriveTo(ctx context.Context, s *screening, req *v1.RedriveDeadTasksRequest, look bool) (*v1.RedrivePartitionResponse, error) {
	resp := &v1.RedrivePartitionResponse{}
	read := rows.MovableRead{Limit: background.MaxLongestDead}
	if limit := req.GetLimit(); limit > 0 {
		read.Limit = s.listLimit(limit)
		read.ByTime = true
	}
	type listing struct {
		tasks  []rows.Movable
		before uint64
	}
	for {
		found, err := background.Durable(ctx, svc.Node, s.id, func(v *storage.View, p background.Partition) (listing, error) {
			m, err := views.Meta(v, p.ID())
			if err != nil || m == nil {
				return listing{}, err
			}
			// Tasks that die again and come back meanwhile stay, or this might never end.
			r := read
			r.Before = cmp.Or(r.Before, m.NextSeq)
			tasks, err := r.Read(v, m)
			return listing{tasks, r.Before}, err
		})
		if err == nil && read.ByTime {
			found.tasks, err = firstUnhandled(ctx, s, found.tasks, req.GetLimit(), rows.Movable.Task)
		}
		if err != nil {
			return nil, failedAfter(resp.GetRedriven(), err)
		}
		if look {
			resp.Handled = s.handled
			for _, t := range found.tasks {
				resp.DeadAt = append(resp.DeadAt, t.At)
			}
			return resp, nil
		}
		for page := range slices.Chunk(found.tasks, background.PageRows) {
			tasks := make([]rows.StoredTask, len(page))
			for i, t := range page {
				tasks[i] = t.Task()
			}
			moved, err := svc.moveTasks(ctx, s, tasks, req.GetToQueue())
			if resp.Redriven += moved; err != nil {
				return nil, failedAfter(resp.GetRedriven(), err)
			}
		}
		resp.Handled = s.handled
		if read.ByTime || len(found.tasks) < read.Limit {
			return resp, nil
		}
		read.From, read.Before = found.tasks[read.Limit-1].Seq+1, found.before
	}
}
