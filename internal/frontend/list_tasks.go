package frontend

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) ListTasks(ctx context.Context, req *v1.ListTasksRequest) (*v1.ListTasksResponse, error) {
	return serve(ctx, f, v1.TaskService_ListTasks_FullMethodName, req, f.backend.ListTasks, func() error {
		l := f.limits.Load()
		if req.ScanLimit < 0 || req.ScanLimit > api.MaxScanLimit {
			return tooLarge(reason.InvalidLimit, "scan_limit", api.MaxScanLimit, "scan_limit is %d; it must be between 0 and %d", req.ScanLimit, api.MaxScanLimit)
		}
		return cmp.Or(l.address(&req.Namespace, req.Queue), l.checkFilter(req.Filter), l.page(&req.PageSize, req.PageToken))
	})
}

// mayFilter returns an error if a request selects tasks by something that its caller may not read. Otherwise, headers
// and payloads could be guessed from which tasks match. It applies to every request that has a filter.
func mayFilter(id *access.Identity, namespace, queue string, req any) error {
	switch r, ok := req.(interface{ GetFilter() *v1.TaskFilter }); {
	case ok && len(r.GetFilter().GetHeaders()) > 0:
		return needOn(id, access.Payloads, namespace, queue, "filter.headers")
	case ok && r.GetFilter().GetPayloadContains() != "":
		return needOn(id, access.Payloads, namespace, queue, "filter.payload_contains")
	}
	return nil
}

// checkFilter checks the field "filter" of a request. It may be nil.
func (l *limits) checkFilter(f *v1.TaskFilter) error {
	if f == nil {
		return nil
	}
	// A newer client may send a condition that this server does not know. Ignoring it would select too many tasks.
	if len(f.ProtoReflect().GetUnknown()) > 0 {
		return invalid(reason.InvalidFilter, "filter", "the filter has a condition that this server does not support; upgrade the server")
	}
	for _, s := range f.States {
		if _, ok := v1.TaskState_name[int32(s)]; !ok || s == v1.TaskState_TASK_STATE_UNSPECIFIED {
			return invalidEnum(reason.InvalidFilter, "filter.states", s)
		}
	}
	kindBytes, headerBytes := 0, 0
	for _, kind := range f.Kinds {
		if kind == "" {
			return invalid(reason.InvalidFilter, "filter.kinds", "filter.kinds has an empty kind; leave it out to select all kinds")
		}
		kindBytes = max(kindBytes, len(kind))
	}
	workerBytes := 0
	for _, worker := range f.Workers {
		if worker == "" {
			return invalid(reason.InvalidFilter, "filter.workers", "filter.workers has an empty identity; leave it out to select all workers")
		}
		workerBytes = max(workerBytes, len(worker))
	}
	if f.SilentFor != nil {
		if err := checkDuration(reason.InvalidFilter, "filter.silent_for", f.SilentFor, time.Second, 365*24*time.Hour); err != nil {
			return err
		}
	}
	for name, value := range f.Headers {
		if name == "" {
			return invalid(reason.InvalidFilter, "filter.headers", "a header in filter.headers has no name")
		}
		headerBytes += len(name) + len(value)
	}
	for _, c := range []struct {
		field, unit string
		n, limit    int
	}{
		{"states", "entries", len(f.States), api.MaxFilterEntries},
		{"kinds", "entries", len(f.Kinds), api.MaxFilterEntries},
		{"kinds", "bytes in one kind", kindBytes, l.KindBytes},
		{"workers", "entries", len(f.Workers), api.MaxFilterEntries},
		{"workers", "bytes in one identity", workerBytes, l.IdentityBytes},
		{"headers", "entries", len(f.Headers), l.HeaderCount},
		{"headers", "bytes", headerBytes, l.HeaderBytes},
		{"key", "bytes", len(f.Key), api.MaxKeyBytes},
		{"fairness_key", "bytes", len(f.FairnessKey), api.MaxKeyBytes},
		{"error_contains", "bytes", len(f.ErrorContains), api.MaxFilterErrorBytes},
		{"step", "bytes", len(f.GetStep()), api.MaxStepNameBytes},
		{"payload_contains", "bytes", len(f.PayloadContains), api.MaxFilterErrorBytes},
	} {
		if c.n > c.limit {
			return tooLarge(reason.InvalidFilter, "filter."+c.field, c.limit, "filter.%s has %d %s, but at most %d are allowed", c.field, c.n, c.unit, c.limit)
		}
	}
	if f.Step != nil {
		if *f.Step == "" {
			return invalid(reason.InvalidFilter, "filter.step", "filter.step is empty; leave it out, or use * for any step")
		}
		if err := Require(l.level, feature.StepOperations); err != nil {
			return err
		}
	}
	if f.GetNoChildren() {
		if err := Require(l.level, feature.FullSearch); err != nil {
			return err
		}
	}
	if f.PayloadContains != "" {
		if err := Require(l.level, feature.KeepCompleted); err != nil {
			return err
		}
	}
	if f.ErrorGroup != "" {
		if err := checkErrorGroup("filter.error_group", f.ErrorGroup); err != nil {
			return err
		}
	}
	switch {
	case f.MinAttempts < 0:
		return invalid(reason.InvalidFilter, "filter.min_attempts", "filter.min_attempts is %d; it must not be negative", f.MinAttempts)
	case f.MaxAttempts != nil && *f.MaxAttempts < f.MinAttempts:
		return invalid(reason.InvalidFilter, "filter.max_attempts", "filter.max_attempts is %d; it must be at least %d", *f.MaxAttempts, f.MinAttempts)
	}
	if err := cmp.Or(checkBound("filter.added_after", f.AddedAfter), checkBound("filter.added_before", f.AddedBefore)); err != nil {
		return err
	}
	if f.AddedAfter != nil && f.AddedBefore != nil && !f.AddedAfter.AsTime().Before(f.AddedBefore.AsTime()) {
		return invalid(reason.InvalidFilter, "filter.added_before", "filter.added_before must be later than filter.added_after, or no task can match")
	}
	return nil
}

func checkBound(field string, t *timestamppb.Timestamp) error {
	if t != nil && t.CheckValid() != nil {
		return invalid(reason.InvalidFilter, field, "%s is not a valid time", field)
	}
	return nil
}
