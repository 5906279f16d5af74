package matching

import (
	"cmp"
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (e *Engine) PartitionGetTask(ctx context.Context, preq *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	req := preq.GetRequest()
	at, id, err := e.Locate(ctx, preq.GetHeader(), req)
	if err != nil {
		return nil, err
	}
	var f rows.Found
	var from background.Partition
	resp := &v1.GetTaskResponse{}
	task, err := background.Durable(ctx, e.Node, at, func(v *storage.View, p background.Partition) (*v1.Task, error) {
		found, ok, err := rows.FindOutcome(v, p.UID(), id)
		if f, from = found, p; err == nil {
			err = cmp.Or(f.ReadKeptBody(v, p.UID()), f.ReadKeptError(v, p.UID()), f.ReadErrorType(v, p.UID()), f.ReadSteps(v, p.UID(), 1))
		}
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, apierr.TaskNotFound(req.GetQueue(), req.GetId())
		}
		task := background.TaskProto(&f, p, e.Now())
		convert.DescribeOwnSettings(&f.Body, task)
		if task.Attempts, err = convert.AttemptsProto(v, p.UID(), &f, p.Clock(e.Now())); err != nil {
			return nil, err
		}
		if task.Earlier, err = convert.EarlierProto(v, p.UID(), &f); err != nil {
			return nil, err
		}
		if err := readValues(v, p.UID(), &f, task); err != nil {
			return nil, err
		}
		if task.ErrorParts, err = convert.LastErrorProto(v, p.UID(), &f); err != nil {
			return nil, err
		}
		if req.GetWithRelatives() {
			if resp.Relatives, err = dependencies.Relatives(v, p.UID(), &f); err != nil {
				return nil, err
			}
		}
		task.Run, task.Progress, err = journal.Describe(e.Site(v, p), &f)
		return task, cmp.Or(err, dependencies.DescribeWait(v, p.UID(), &f, task), dependencies.DescribeProgress(v, p.UID(), &f, task))
	})
	if err != nil {
		return nil, err
	}
	// Progress is only in the partition's memory, so the view cannot have it.
	addProgress(ctx, from, []*rows.Found{&f}, []*v1.Task{task})
	e.DescribeHandling(ctx, from, &f, task)
	resp.Task = task
	return &v1.PartitionGetTaskResponse{Response: resp}, nil
}

// readValues adds the result or the checkpoint of a task.
func readValues(v rows.View, uid uint64, f *rows.Found, t *v1.Task) (err error) {
	var value *rows.Value
	if f.Kept.HasResult() {
		value, err = rows.GetResult(v, uid, f.Seq)
		t.Result = convert.ValueProto(value)
	} else if !f.Gone && f.State != rows.StoredFresh {
		value, err = rows.GetCheckpoint(v, uid, f.Seq)
		t.Checkpoint = convert.ValueProto(value)
	}
	return err
}
