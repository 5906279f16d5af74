package frontend

import (
	"cmp"
	"context"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

func (f *Frontend) ListErrorGroups(ctx context.Context, req *v1.ListErrorGroupsRequest) (*v1.ListErrorGroupsResponse, error) {
	return serve(ctx, f, v1.QueueService_ListErrorGroups_FullMethodName, req, f.backend.ListErrorGroups, func() error {
		if req.MaxGroups < 0 || req.MaxGroups > api.MaxErrorGroups {
			return tooLarge(reason.InvalidLimit, "max_groups", api.MaxErrorGroups, "max_groups is %d; it must be between 0 and %d", req.MaxGroups, api.MaxErrorGroups)
		}
		if req.MaxTasks < 0 {
			return invalid(reason.InvalidLimit, "max_tasks", "max_tasks is %d; it must not be negative", req.MaxTasks)
		}
		req.Broad = req.Broad || f.broadGroups()
		l := f.limits.Load()
		return cmp.Or(l.address(&req.Namespace, req.Queue), l.checkFilter(req.Filter))
	})
}

func (f *Frontend) UpdateErrorGroup(ctx context.Context, req *v1.UpdateErrorGroupRequest) (*v1.UpdateErrorGroupResponse, error) {
	return serve(ctx, f, v1.QueueService_UpdateErrorGroup_FullMethodName, req, f.backend.UpdateErrorGroup, func() error {
		if _, ok := v1.UpdateErrorGroupRequest_Action_name[int32(req.Action)]; !ok || req.Action == v1.UpdateErrorGroupRequest_ACTION_UNSPECIFIED {
			return invalidEnum(reason.InvalidErrorGroup, "action", req.Action)
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkErrorGroup("id", req.Id))
	})
}

// broadGroups reports whether the cluster may have nodes that would match no task to the ID of a narrow group.
func (f *Frontend) broadGroups() bool {
	narrow, _ := feature.Named(feature.NarrowErrorGroups)
	return f.level.Level() < narrow.Level
}

// getTask adds the error group to the backend's answer, because it depends on the feature level.
func (f *Frontend) getTask(ctx context.Context, req *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
	resp, err := f.backend.GetTask(ctx, req)
	if t := resp.GetTask(); t.GetLastError() != "" {
		p := errorgroup.ParseTyped(t.GetErrorParts().GetType(), t.LastError)
		if t.ErrorGroup = p.ID(); f.broadGroups() {
			t.ErrorGroup = p.BroadID()
		}
	}
	return resp, err
}

func checkErrorGroup(field, id string) error {
	if !errorgroup.ValidID(id) {
		return invalid(reason.InvalidErrorGroup, field, "%s must be an error group ID of %d lowercase hex digits; "+
			"ListErrorGroups and switchyard queue errors show them", field, errorgroup.IDLength)
	}
	return nil
}
