package frontend

import (
	"cmp"
	"context"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) SearchTasks(ctx context.Context, req *v1.SearchTasksRequest) (*v1.SearchTasksResponse, error) {
	return serve(ctx, f, v1.TaskService_SearchTasks_FullMethodName, req, f.backend.SearchTasks, func() error {
		if len(req.Text) > api.MaxFilterErrorBytes {
			return tooLarge(reason.InvalidFilter, "text", api.MaxFilterErrorBytes, "text has %d bytes, but at most %d are allowed", len(req.Text), api.MaxFilterErrorBytes)
		}
		l := f.limits.Load()
		return cmp.Or(f.checkHistory(&req.Namespace, req.Queue), f.checkFailedWith(req.FailedWith), l.checkFilter(req.Filter), l.page(&req.PageSize, req.PageToken))
	})
}

func (f *Frontend) checkFailedWith(text *string) error {
	switch {
	case text == nil:
		return nil
	case strings.TrimSpace(*text) == "":
		return invalid(reason.InvalidFilter, "failed_with", "failed_with is empty; leave it out, or use * for any error")
	case len(*text) > api.MaxFilterErrorBytes:
		return tooLarge(reason.InvalidFilter, "failed_with", api.MaxFilterErrorBytes, "failed_with has %d bytes, but at most %d are allowed", len(*text), api.MaxFilterErrorBytes)
	}
	return f.require(feature.FullSearch)
}

func (f *Frontend) FindTasks(ctx context.Context, req *v1.FindTasksRequest) (*v1.FindTasksResponse, error) {
	return serve(ctx, f, v1.TaskService_FindTasks_FullMethodName, req, f.backend.FindTasks, func() error {
		if (req.Id == "") == (req.Unique == "") {
			return invalid(reason.InvalidRequest, "unique", "give either a unique value or an id")
		}
		if req.Id != "" {
			if err := checkID("id", &req.Id); err != nil {
				return err
			}
		}
		return cmp.Or(f.checkHistory(&req.Namespace, req.Queue), checkKey("unique", req.Unique), checkKey("key", req.Key))
	})
}

func (f *Frontend) CancelUnique(ctx context.Context, req *v1.CancelUniqueRequest) (*v1.CancelUniqueResponse, error) {
	return serve(ctx, f, v1.TaskService_CancelUnique_FullMethodName, req, f.backend.CancelUnique, func() error {
		if req.Unique == "" {
			return invalid(reason.InvalidRequest, "unique", "the unique value is empty")
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkKey("unique", req.Unique), checkKey("key", req.Key), f.require(feature.CancelUnique))
	})
}

func (f *Frontend) ListKindStats(ctx context.Context, req *v1.ListKindStatsRequest) (*v1.ListKindStatsResponse, error) {
	return serve(ctx, f, v1.QueueService_ListKindStats_FullMethodName, req, f.backend.ListKindStats, func() error {
		for _, n := range []struct {
			field         string
			value         *int32
			usual, utmost int32
		}{
			{"hours", &req.Hours, 7 * 24, api.KindStatsHours},
			{"step_hours", &req.StepHours, 1, api.KindStatsHours},
			{"limit", &req.Limit, 100, 1000},
		} {
			if *n.value < 0 || *n.value > n.utmost {
				return tooLarge(reason.InvalidLimit, n.field, int(n.utmost), "%s is %d; it must be between 1 and %d", n.field, *n.value, n.utmost)
			}
			*n.value = cmp.Or(*n.value, n.usual)
		}
		return f.checkHistory(&req.Namespace, req.Queue)
	})
}

// checkHistory checks what these calls have in common. The queue is optional.
func (f *Frontend) checkHistory(namespace *string, queue string) error {
	l := f.limits.Load()
	if queue == "" {
		return cmp.Or(l.namespace(namespace), f.require(feature.History))
	}
	return cmp.Or(l.address(namespace, queue), f.require(feature.History))
}
