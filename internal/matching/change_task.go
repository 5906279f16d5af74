package matching

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (e *Engine) PartitionCancelTask(ctx context.Context, preq *v1.PartitionCancelTaskRequest) (*v1.PartitionCancelTaskResponse, error) {
	was, err := e.changeTask(ctx, preq.GetHeader(), preq.GetRequest(), func(f rows.Found, look uint64) (partition.AnyRequest, *rows.StoredTask, error) {
		r := &partition.Remove{Look: look, Tasks: []rows.StoredTask{f.StoredTask}}
		return r, &r.Tasks[0], nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionCancelTaskResponse{Response: &v1.CancelTaskResponse{State: was}}, nil
}

func (e *Engine) PartitionRescheduleTask(ctx context.Context, preq *v1.PartitionRescheduleTaskRequest) (*v1.PartitionRescheduleTaskResponse, error) {
	req := preq.GetRequest()
	at := convert.Start(req.GetRunAt(), req.GetDelay(), e.Now())
	was, err := e.changeTask(ctx, preq.GetHeader(), req, func(f rows.Found, look uint64) (partition.AnyRequest, *rows.StoredTask, error) {
		if err := checkStart(&f, at); err != nil {
			return nil, nil, err
		}
		r := &partition.Reschedule{Look: look, Task: f, At: at}
		return r, &r.Task.StoredTask, nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionRescheduleTaskResponse{Response: &v1.RescheduleTaskResponse{State: was}}, nil
}

// checkStart explains why a task cannot be rescheduled to a time.
func checkStart(f *rows.Found, at int64) error {
	meta := map[string]string{"task": f.ID.String()}
	switch expires := f.Body.ExpiresAt; {
	case f.State == rows.StoredLeased:
		return reason.New(codes.FailedPrecondition, reason.TaskLeased, meta, "task %s is running; only its worker can postpone it, with a snooze", f.ID)
	case f.State == rows.StoredDead:
		return reason.New(codes.FailedPrecondition, reason.TaskDead, meta, "task %s is dead; redrive it to run it again", f.ID)
	case expires != 0 && at >= expires && !f.Started():
		return reason.New(codes.InvalidArgument, reason.InvalidTime, meta, "task %s expires at %s and could never start; choose an earlier time",
			f.ID, time.Unix(0, expires).UTC().Format(time.RFC3339))
	}
	return nil
}

// taskChange makes the request for a task that a lookup has found. It also returns the request's copy of the task, in
// which the partition sets Changed.
type taskChange func(f rows.Found, look uint64) (partition.AnyRequest, *rows.StoredTask, error)

// changeTask repeats a change until it meets the task as it was found, and returns the state that the task had then.
func (e *Engine) changeTask(ctx context.Context, h *v1.PartitionHeader, req background.NamedTask, change taskChange) (was v1.TaskState, err error) {
	at, id, err := e.Locate(ctx, h, req)
	if err != nil {
		return was, err
	}
	err = e.WithRunner(ctx, at, owner.ToUse, func(r *runner.Runner) error {
		for {
			var task *rows.StoredTask
			var refusal error
			f, err := background.Lookup(ctx, r, func(v *storage.View) (rows.Found, error) {
				f, ok, err := rows.FindOutcome(v, r.UID(), id)
				switch {
				case err != nil:
					return f, err
				case !ok:
					return f, apierr.TaskNotFound(req.GetQueue(), req.GetId())
				case f.Gone:
					return f, apierr.GoneError(req.GetId(), &f)
				}
				return f, nil
			}, func(f rows.Found, look uint64) (next partition.AnyRequest) {
				next, task, refusal = change(f, look)
				if _, removes := next.(*partition.Remove); !removes {
					refusal = cmp.Or(refusal, e.CheckRoom(at))
				}
				if refusal != nil {
					return nil
				}
				return next
			})
			if err = cmp.Or(err, refusal); err != nil {
				return err
			}
			if !task.Changed {
				was = background.TaskProto(&f, r, e.Now()).GetState()
				return nil
			}
		}
	})
	return was, err
}

// PartitionRedriveFromStep also gives the task's failure handler a moment to be withdrawn.
func (e *Engine) PartitionRedriveFromStep(ctx context.Context, preq *v1.PartitionRedriveFromStepRequest) (*v1.PartitionRedriveFromStepResponse, error) {
	resp, err := e.runService.PartitionRedriveFromStep(ctx, preq)
	if err != nil {
		return nil, err
	}
	root := routing.Root(preq.GetRequest().GetNamespace(), preq.GetRequest().GetQueue())
	if r := e.Present(root.Sibling(preq.GetHeader().GetPartition())); r != nil {
		failurehandlers.Await(ctx, r)
	}
	return resp, nil
}
