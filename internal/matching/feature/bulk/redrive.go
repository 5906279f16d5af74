package bulk

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ListPartitionDeadTasks returns a page of dead tasks. Tasks come in the order
// in which they were added.
func (svc *Service) ListPartitionDeadTasks(ctx context.Context, preq *v1.ListPartitionDeadTasksRequest) (*v1.ListPartitionDeadTasksResponse, error) {
	req := preq.GetRequest()
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: preq.GetPartition()}
	if err := background.CheckNumber(id.Number); err != nil {
		return nil, err
	}
	var from uint64
	if t := req.GetPageToken(); t != "" {
		b, err := base64.RawURLEncoding.DecodeString(t)
		if err != nil || len(b) != 8 {
			return nil, reason.New(codes.InvalidArgument, reason.InvalidPageToken, nil, "the page token is not from ListDeadTasks; copy it unchanged from the previous response")
		}
		from = binary.BigEndian.Uint64(b)
	}
	resp, err := background.Durable(ctx, svc.Node, id, func(v *storage.View, p background.Partition) (*v1.ListDeadTasksResponse, error) {
		page := &v1.ListDeadTasksResponse{}
		m, err := views.Meta(v, id)
		if err != nil || m == nil {
			return page, err
		}
		dead := rows.Selection{Sources: rows.Sources{Dead: true}, From: from, Before: m.NextSeq, Limit: int(req.GetPageSize()), BodyBytes: api.PageBytes}
		tasks, next, err := dead.Read(v, m)
		if err == nil {
			tasks, err = rows.WithErrorTypes(v, m.UID, tasks)
		}
		if err == nil {
			tasks, err = rows.WithSteps(v, m.UID, tasks)
		}
		for i := range tasks {
			page.Tasks = append(page.Tasks, background.TaskProto(&tasks[i], p, svc.Now()))
		}
		if next != 0 {
			page.NextPageToken = base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, next))
		}
		return page, err
	})
	if err != nil {
		return nil, err
	}
	return &v1.ListPartitionDeadTasksResponse{Response: resp}, nil
}

// RedrivePartition makes dead tasks ready, or moves them. Without ids it takes those
// that are dead when it begins, in chunks.
func (svc *Service) RedrivePartition(ctx context.Context, preq *v1.RedrivePartitionRequest) (*v1.RedrivePartitionResponse, error) {
	req := preq.GetRequest()
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: preq.GetPartition()}
	if err := background.CheckNumber(id.Number); err != nil {
		return nil, err
	}
	ids, err := parseIDs(req.GetIds())
	if err != nil {
		return nil, err
	}
	to := req.GetToQueue()
	s := svc.newScreening(id, preq)
	var byID findTasks = func(v rows.View, m *rows.Meta) (chunk, error) {
		if to != "" {
			return movableByID(v, m.UID, ids)
		}
		rest, revived, err := withoutRevived(v, m.UID, ids, preq.GetLook())
		if err != nil {
			return chunk{}, err
		}
		found, err := deadByID(v, m.UID, rest, false)
		found.revived = revived
		return found, err
	}
	switch {
	case to != "" && len(ids) == 0 && req.GetAll():
		return svc.redriveTo(ctx, s, req, preq.GetLook())
	case preq.GetLook():
		return svc.lookForDead(ctx, s, req, byID)
	case to != "":
		found, err := background.Durable(ctx, svc.Node, id, byID.in)
		if err != nil {
			return nil, err
		}
		moved, err := svc.moveTasks(ctx, s, found.tasks, to)
		return &v1.RedrivePartitionResponse{Redriven: moved, Handled: s.handled, NotFound: found.absent}, failedAfter(moved, err)
	}
	if err := svc.CheckRoom(id); err != nil {
		return nil, err
	}
	c := &change{svc: svc, id: id, screening: s, catchUp: svc.dependents.CatchUp(ctx, id), request: func(tasks []rows.StoredTask, look uint64) (partition.AnyRequest, *int) {
		r := &partition.Redrive{Look: look, Tasks: tasks}
		return r, &r.Redriven
	}}
	var found chunk
	switch {
	case len(ids) > 0:
		var absent []string
		for len(ids) > 0 && err == nil {
			found, err = c.once(ctx, byID)
			c.changed += int64(len(found.revived))
			absent = append(absent, found.absent...)
			ids = changedDependents(found.tasks)
		}
		found.absent = absent
	case req.GetLimit() > 0:
		err = c.redriveLongest(ctx, req.GetLimit())
	case req.GetAll():
		// This ends however fast tasks die: one that dies again is below from, and one that was added meanwhile is not selected.
		for more := true; more && err == nil; more = found.next != 0 {
			found, err = c.redriveAll(ctx, c.next(rows.Sources{Dead: true}, found.next))
		}
	}
	return &v1.RedrivePartitionResponse{Redriven: c.changed, Handled: c.flagged, NotFound: found.absent}, failedAfter(c.changed, err)
}

func (c *change) redriveLongest(ctx context.Context, limit int64) error {
	longest, err := c.svc.longestDead(ctx, c.screening, limit)
	for some := range slices.Chunk(longest, background.MaxChunk) {
		if err != nil {
			break
		}
		_, err = c.redriveAll(ctx, func(v rows.View, m *rows.Meta) (found chunk, err error) {
			found.tasks, err = rows.DeadBySeq(v, m.UID, some)
			return found, err
		})
	}
	return err
}

// redriveAll redrives a chunk, and returns it.
func (c *change) redriveAll(ctx context.Context, find findTasks) (chunk, error) {
	first, err := c.once(ctx, find)
	for found := first; err == nil; {
		changed := changedDependents(found.tasks)
		if len(changed) == 0 {
			break
		}
		found, err = c.once(ctx, stillDead(changed))
	}
	return first, err
}

// changedDependents returns the tasks that a redrive has to look up again. A dependent that has changed since it was found may have
// been revived, or may only have heard of a parent and still be dead.
func changedDependents(tasks []rows.StoredTask) (ids []routing.TaskID) {
	for _, t := range tasks {
		if t.Changed && t.Constraints.Has(rows.FlagWaits) {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

func stillDead(ids []routing.TaskID) findTasks {
	return func(v rows.View, m *rows.Meta) (found chunk, _ error) {
		for _, id := range ids {
			f, ok, err := rows.FindTask(v, m.UID, id)
			if err != nil {
				return chunk{}, err
			}
			if ok && !f.Gone && f.State == rows.StoredDead {
				found.tasks = append(found.tasks, f.StoredTask)
			}
		}
		return found, nil
	}
}

// lookForDead reports what a redrive would find.
func (svc *Service) lookForDead(ctx context.Context, s *screening, req *v1.RedriveDeadTasksRequest, byID findTasks) (*v1.RedrivePartitionResponse, error) {
	resp := &v1.RedrivePartitionResponse{}
	if len(req.GetIds()) > 0 {
		found, err := background.Durable(ctx, svc.Node, s.id, byID.in)
		resp.NotFound, resp.DeadAt = found.absent, found.deadAt
		for _, t := range found.tasks {
			resp.Found = append(resp.Found, t.ID.String())
		}
		for _, id := range found.revived {
			resp.Found, resp.DeadAt = append(resp.Found, id.String()), append(resp.DeadAt, 0)
		}
		return resp, err
	}
	longest, err := svc.longestDead(ctx, s, req.GetLimit())
	resp.Handled = s.handled
	for _, d := range longest {
		resp.DeadAt = append(resp.DeadAt, d.At)
	}
	return resp, err
}

func (svc *Service) longestDead(ctx context.Context, s *screening, limit int64) ([]rows.DeadSince, error) {
	all, err := background.Durable(ctx, svc.Node, s.id, func(v *storage.View, p background.Partition) ([]rows.DeadSince, error) {
		return rows.LongestDead(v, p.UID(), s.listLimit(limit))
	})
	if err != nil {
		return nil, err
	}
	return firstUnhandled(ctx, s, all, limit, func(d rows.DeadSince) rows.StoredTask { return rows.Movable{DeadSince: d}.Task() })
}

// withoutRevived sets aside the tasks that have come back with a parent, so that a chain can be redriven in any order. Once
// a look has found all tasks dead, these may even have run.
func withoutRevived(v rows.View, uid uint64, ids []routing.TaskID, look bool) (rest, revived []routing.TaskID, err error) {
	for _, id := range ids {
		f, ok, err := rows.FindTask(v, uid, id)
		if err != nil {
			return nil, nil, err
		}
		if ok && f.State != rows.StoredDead && (f.Held.Reasons&rows.HeldRevived != 0 || !look && f.Constraints.Has(rows.FlagWaits)) {
			revived = append(revived, id)
		} else {
			rest = append(rest, id)
		}
	}
	return rest, revived, nil
}

// deadByID finds dead tasks by their ids. One that is there and not dead is an error, before
// anything is done to the others: whoever names tasks means those. With letters, waiting dead letters count as dead.
func deadByID(v rows.View, uid uint64, ids []routing.TaskID, letters bool) (c chunk, err error) {
	for _, id := range ids {
		f, ok, err := rows.FindTask(v, uid, id)
		switch {
		case err != nil:
			return c, err
		case !ok || f.Gone: // Another partition may have a newer task with the id.
			c.absent = append(c.absent, id.String())
		case f.State != rows.StoredDead && f.Body.IsLetter():
			if !letters || f.State == rows.StoredLeased {
				return c, reason.New(codes.NotFound, reason.TaskNotFound, map[string]string{"task": id.String()},
					"task %s is a dead letter; it can be redriven only into another queue, and not while a worker has it", id)
			}
			c.tasks, c.deadAt = append(c.tasks, f.StoredTask), append(c.deadAt, f.AddedAt)
		case f.State != rows.StoredDead:
			return c, reason.New(codes.NotFound, reason.TaskNotFound, map[string]string{"task": id.String()}, "task %s is not dead; only dead tasks can be redriven", id)
		default:
			c.tasks, c.deadAt = append(c.tasks, f.StoredTask), append(c.deadAt, f.DeadAt)
		}
	}
	return c, nil
}
