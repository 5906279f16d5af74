package frontend

import (
	"cmp"
	"context"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

func (f *Frontend) EraseTasks(ctx context.Context, req *v1.EraseTasksRequest) (*v1.EraseTasksResponse, error) {
	return serve(ctx, f, v1.QueueService_EraseTasks_FullMethodName, req, f.backend.EraseTasks, func() error {
		l := f.limits.Load()
		if req.ErasureId == "" {
			req.ErasureId = uuid.Must(uuid.NewV7()).String()
		}
		// A newer client may mean something by them that narrows the erasure.
		if len(req.ProtoReflect().GetUnknown()) > 0 {
			return invalid(reason.InvalidRequest, "", "the request has a field that this server does not support; upgrade the server")
		}
		return cmp.Or(f.checkErasure(&req.Namespace, "erasure_id", req.ErasureId), l.checkErased(req))
	})
}

func (f *Frontend) checkErasure(namespace *string, field, id string) error {
	l := f.limits.Load()
	return cmp.Or(l.namespace(namespace), f.require(feature.Erasure), l.checkOperationID(field, id))
}

// checkErased makes sure that a request says which tasks it means. A value that has come out empty by mistake must not select everybody's.
func (l *limits) checkErased(req *v1.EraseTasksRequest) error {
	filter := req.Filter
	// Children go with their callers, so no_children alone selects everything too.
	conditions := proto.CloneOf(filter)
	if conditions != nil {
		conditions.NoChildren = nil
	}
	if convert.FilterOf(filter).States == search.Present|search.Ended {
		conditions.States = nil
	}
	switch {
	case proto.Size(conditions) == 0 && len(req.Ids) == 0:
		return invalid(reason.InvalidRequest, "filter", "an erasure needs ids, or a filter with a condition that leaves some tasks out; to remove a whole queue, delete it")
	case len(req.Ids) > api.MaxOperationIDs:
		return tooLarge(reason.BatchTooLarge, "ids", api.MaxOperationIDs, "the request has %d ids, but at most %d are allowed; split it, or use a filter", len(req.Ids), api.MaxOperationIDs)
	case len(req.Queues) > api.MaxFilterEntries:
		return tooLarge(reason.BatchTooLarge, "queues", api.MaxFilterEntries, "the request has %d queues, but at most %d are allowed; leave them out to select in all", len(req.Queues), api.MaxFilterEntries)
	case len(filter.GetWorkers()) > 0 || filter.GetSilentFor() != nil || filter.GetSilent():
		return invalid(reason.InvalidFilter, "filter", "an erasure cannot select tasks by their leases; leave out workers, silent_for and silent")
	}
	for _, state := range filter.GetStates() {
		if req.HistoryOnly && convert.FilterOf(&v1.TaskFilter{States: []v1.TaskState{state}}).States&search.Present != 0 {
			return invalid(reason.InvalidFilter, "filter.states", "history_only removes only ended tasks, but the filter has the state %v", state)
		}
	}
	for name, value := range filter.GetHeaders() {
		if value == "" {
			return invalid(reason.InvalidFilter, "filter.headers", "header %q has no value, and would select every task that has it; an erasure needs one", shorten(name))
		}
	}
	for i := range req.Ids {
		if err := checkID("ids", &req.Ids[i]); err != nil {
			return err
		}
	}
	for _, queue := range req.Queues {
		if err := l.checkName(reason.InvalidQueueName, "queues", queue); err != nil {
			return err
		}
	}
	return l.checkFilter(filter)
}

func (f *Frontend) GetErasure(ctx context.Context, req *v1.GetErasureRequest) (*v1.GetErasureResponse, error) {
	return serve(ctx, f, v1.QueueService_GetErasure_FullMethodName, req, f.backend.GetErasure, func() error {
		return cmp.Or(f.checkErasure(&req.Namespace, "id", req.Id), f.limits.Load().page(new(int32), req.PageToken))
	})
}

func (f *Frontend) StopErasure(ctx context.Context, req *v1.StopErasureRequest) (*v1.StopErasureResponse, error) {
	return serve(ctx, f, v1.QueueService_StopErasure_FullMethodName, req, f.backend.StopErasure, func() error {
		return f.checkErasure(&req.Namespace, "id", req.Id)
	})
}

func (f *Frontend) ListErasures(ctx context.Context, req *v1.ListErasuresRequest) (*v1.ListErasuresResponse, error) {
	return serve(ctx, f, v1.QueueService_ListErasures_FullMethodName, req, f.backend.ListErasures, func() error {
		l := f.limits.Load()
		return cmp.Or(l.namespace(&req.Namespace), f.require(feature.Erasure), l.page(&req.PageSize, req.PageToken))
	})
}
