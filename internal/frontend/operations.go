package frontend

import (
	"cmp"
	"context"
	"math"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) UpdateTasks(ctx context.Context, req *v1.UpdateTasksRequest) (*v1.UpdateTasksResponse, error) {
	return serve(ctx, f, v1.QueueService_UpdateTasks_FullMethodName, req, f.backend.UpdateTasks, func() error {
		l := f.limits.Load()
		if req.OperationId == "" {
			req.OperationId = uuid.Must(uuid.NewV7()).String()
		}
		// A newer client may mean something by them that narrows or softens the change.
		if len(req.ProtoReflect().GetUnknown()) > 0 {
			return invalid(reason.InvalidRequest, "", "the request has a field that this server does not support; upgrade the server")
		}
		if err := f.checkSparing(req); err != nil {
			return err
		}
		if req.Purge != nil {
			if err := f.require(feature.PurgingOperations); err != nil {
				return err
			}
		}
		if req.IncludeFailedDependents != nil {
			if err := f.require(feature.DeathCauses); err != nil {
				return err
			}
		}
		// This form of the comparison also refuses NaN.
		if r := req.RateLimit; r != 0 && !(r >= api.MinOperationRate && r < math.Inf(1)) {
			return invalid(reason.InvalidRequest, "rate_limit", "rate_limit is %v; it must be at least %v, or 0 for no limit", r, api.MinOperationRate)
		}
		return cmp.Or(l.address(&req.Namespace, req.Queue), l.checkOperationID("operation_id", req.OperationId), l.checkSelection(req), l.checkAction(req))
	})
}

func (l *limits) checkOperationID(field, id string) error {
	return l.checkName(reason.InvalidRequest, field, id)
}

// checkSelection makes sure that a request says which tasks it means. A list or a filter that has come out empty by
// mistake must not select everything.
func (l *limits) checkSelection(req *v1.UpdateTasksRequest) error {
	filtered := proto.Size(req.Filter) > 0
	switch named := filtered || len(req.Ids) > 0; {
	case req.All && named:
		return invalid(reason.InvalidRequest, "all", "the request has a filter or ids and also asks for all tasks; send one of the two")
	case !req.All && !named:
		return invalid(reason.InvalidRequest, "filter", "the request selects no tasks; send a filter with a condition, or ids, or set all")
	case len(req.Ids) > api.MaxOperationIDs:
		return tooLarge(reason.BatchTooLarge, "ids", api.MaxOperationIDs, "the request has %d ids, but at most %d are allowed; split it, or use a filter", len(req.Ids), api.MaxOperationIDs)
	}
	for i := range req.Ids {
		if err := checkID("ids", &req.Ids[i]); err != nil {
			return err
		}
	}
	for _, s := range req.Filter.GetStates() {
		switch s {
		case v1.TaskState_TASK_STATE_COMPLETED, v1.TaskState_TASK_STATE_CANCELLED, v1.TaskState_TASK_STATE_EXPIRED, v1.TaskState_TASK_STATE_MOVED,
			v1.TaskState_TASK_STATE_SUPERSEDED:
			return invalid(reason.InvalidFilter, "filter.states", "filter.states has %v, but a task that has ended cannot be changed", s)
		}
	}
	return l.checkFilter(req.Filter)
}

// checkAction makes sure that the action has its argument, and that there is none for another action.
func (l *limits) checkAction(req *v1.UpdateTasksRequest) error {
	if req.Action == v1.TaskAction_TASK_ACTION_UNSPECIFIED {
		return invalid(reason.InvalidRequest, "action", "action is required")
	}
	if _, ok := v1.TaskAction_name[int32(req.Action)]; !ok {
		return invalidEnum(reason.InvalidRequest, "action", req.Action)
	}
	for _, arg := range []struct {
		field, needs string
		set          bool
		action       v1.TaskAction
	}{
		{"delay", "a delay of more than 0, or a time", req.RunAt != nil || req.Delay.AsDuration() != 0, v1.TaskAction_TASK_ACTION_DELAY},
		{"priority", "a priority between 1 and 5", req.Priority != 0, v1.TaskAction_TASK_ACTION_SET_PRIORITY},
		{"to_queue", "a queue to move the tasks to", req.ToQueue != "", v1.TaskAction_TASK_ACTION_MOVE},
	} {
		if needed := req.Action == arg.action; needed && !arg.set {
			return invalid(reason.InvalidRequest, arg.field, "the action %v needs %s", req.Action, arg.needs)
		} else if arg.set && !needed {
			return invalid(reason.InvalidRequest, arg.field, "%s is only for the action %v", arg.field, arg.action)
		}
	}
	if req.FromStep != nil {
		if err := cmp.Or(Require(l.level, feature.StepOperations), checkStepName("from_step", *req.FromStep)); err != nil {
			return err
		}
	}
	switch {
	case req.FromStep != nil && req.Action != v1.TaskAction_TASK_ACTION_REDRIVE:
		return invalid(reason.InvalidRequest, "from_step", "from_step is only for the action %v", v1.TaskAction_TASK_ACTION_REDRIVE)
	case req.GetPurge() && req.Action != v1.TaskAction_TASK_ACTION_DROP:
		return invalid(reason.InvalidRequest, "purge", "purge is only for the action %v", v1.TaskAction_TASK_ACTION_DROP)
	case req.Priority < 0 || req.Priority > 5:
		return invalid(reason.InvalidPriority, "priority", "priority is %d; it must be between 1 and 5", req.Priority)
	case req.Action == v1.TaskAction_TASK_ACTION_RELEASE && req.RateLimit != 0:
		return invalid(reason.InvalidRequest, "rate_limit", "a release cannot have a rate limit, because a worker could continue with the rest of a group in the meantime")
	case req.IncludeFailedDependents != nil && req.Action != v1.TaskAction_TASK_ACTION_MOVE:
		return invalid(reason.InvalidRequest, "include_failed_dependents", "include_failed_dependents is only for the action %v", v1.TaskAction_TASK_ACTION_MOVE)
	case req.ToQueue != "" && req.ToQueue == req.Queue:
		return invalid(reason.InvalidRequest, "to_queue", "to_queue must differ from the source queue")
	}
	return cmp.Or(l.checkStart(req.RunAt, req.Delay), l.checkOtherQueue("to_queue", req.ToQueue))
}

func (f *Frontend) GetOperation(ctx context.Context, req *v1.GetOperationRequest) (*v1.GetOperationResponse, error) {
	return serve(ctx, f, v1.QueueService_GetOperation_FullMethodName, req, f.backend.GetOperation, func() error {
		l := f.limits.Load()
		return cmp.Or(l.address(&req.Namespace, req.Queue), l.checkOperationID("id", req.Id))
	})
}

func (f *Frontend) StopOperation(ctx context.Context, req *v1.StopOperationRequest) (*v1.StopOperationResponse, error) {
	return serve(ctx, f, v1.QueueService_StopOperation_FullMethodName, req, f.backend.StopOperation, func() error {
		l := f.limits.Load()
		return cmp.Or(l.address(&req.Namespace, req.Queue), l.checkOperationID("id", req.Id))
	})
}

func (f *Frontend) ListOperations(ctx context.Context, req *v1.ListOperationsRequest) (*v1.ListOperationsResponse, error) {
	return serve(ctx, f, v1.QueueService_ListOperations_FullMethodName, req, f.backend.ListOperations, func() error {
		l := f.limits.Load()
		return cmp.Or(l.namespace(&req.Namespace), l.checkOtherQueue("queue", req.Queue), l.page(&req.PageSize, req.PageToken))
	})
}
