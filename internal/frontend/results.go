package frontend

import (
	"cmp"
	"context"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// What workers leave of their tasks: results, progress and checkpoints.

// checkKeeping checks the settings that tasks and queues share about the end of an attempt. Each may be nil.
func (l *limits) checkKeeping(timeout, keepResult, keepCompleted *durationpb.Duration) error {
	check := func(name, field string, d *durationpb.Duration, low, high time.Duration) error {
		if d == nil {
			return nil
		}
		return cmp.Or(checkDuration(reason.InvalidDuration, field, d, low, high), Require(l.level, name))
	}
	return cmp.Or(check(feature.Timeouts, "timeout", timeout, time.Millisecond, l.TimeToLive),
		check(feature.Results, "keep_result", keepResult, time.Second, l.TimeToLive),
		check(feature.KeepCompleted, "keep_completed", keepCompleted, 0, l.TimeToLive))
}

func (l *limits) checkKeepBytes(n int64) error {
	switch {
	case n < 0:
		return invalid(reason.InvalidLimit, "keep_completed_bytes", "keep_completed_bytes is %d; it must not be negative, and 0 means the default", n)
	case n > 0:
		return Require(l.level, feature.KeepCompleted)
	}
	return nil
}

// valueBytes returns the limit in force for the setting result_bytes or checkpoint_bytes.
func valueBytes(setting int, l *api.Limits) int {
	return min(cmp.Or(setting, l.PayloadBytes), l.PayloadBytes)
}

func validJSON(b []byte) bool { return envelope.ValidJSON(b) && utf8.Valid(b) }

// fitsFormat reports whether a value is what its format says.
func fitsFormat(v *v1.Value) bool {
	format := v.GetPayloadFormat()
	return checkFormat(format, v.GetPayload()) == nil && (format != v1.PayloadFormat_PAYLOAD_FORMAT_JSON || utf8.Valid(v.GetPayload()))
}

// checkResults adds the results that cannot be stored to the faults, and removes all faulty ones from the request. It makes their
// tasks dead, because another attempt would do the work again and end in the same way.
func (f *Frontend) checkResults(ctx context.Context, c *call, req *v1.CompleteTasksRequest, bad faults) (faults, error) {
	n := len(req.LeaseTokens)
	if len(req.Results) != n {
		return nil, invalid(reason.InvalidRequest, "results", "the request has %d results for %d lease tokens; send one for each, and {} for none", len(req.Results), n)
	}
	if err := f.require(feature.Results); err != nil {
		return nil, err
	}
	l := f.limits.Load()
	limit, size := valueBytes(l.ResultBytes, &l.Limits), 0
	fail := &v1.FailTasksRequest{Namespace: req.Namespace, Queue: req.Queue}
	var places []int
	for i, result := range req.Results {
		var err error
		var kind string
		switch bytes := len(result.GetPayload()); {
		case bad != nil && bad[i] != nil:
		case bytes > limit:
			kind, err = api.ErrorResultTooLarge, tooLarge(reason.ResultTooLarge, "results", limit,
				"the result has %d bytes, but at most %d are allowed; "+envelope.OffloadAdvice, bytes, limit)
		case !fitsFormat(result):
			kind, err = api.ErrorInvalidResult, invalid(reason.InvalidResult, "results", "the result is not valid in its format; send it as bytes")
		default:
			size += bytes
		}
		if err != nil {
			bad.add(i, n, err)
			message := reason.Item(err).GetMessage()
			places, fail.Failures = append(places, i), append(fail.Failures, &v1.FailTasksRequest_Failure{
				LeaseToken: req.LeaseTokens[i], NotRetryable: true, Error: kind + ": " + message, ErrorParts: &v1.TaskError{Type: kind, Message: message},
			})
		}
	}
	if err := c.hold(int64(size)); err != nil {
		return nil, err
	}
	if req.Results = right(req.Results, bad); places == nil {
		return bad, nil
	}
	// If a lease is over, its task has not died of this result, so the caller gets that error instead.
	resp, err := f.backend.FailTasks(ctx, fail)
	for k, r := range resp.GetResults() {
		if e := r.GetError(); e != nil {
			bad[places[k]] = reason.FromItem(e)
		}
	}
	return bad, err
}

func (f *Frontend) ReportProgress(ctx context.Context, req *v1.ReportProgressRequest) (resp *v1.ReportProgressResponse, err error) {
	ctx, c, err := f.begin(ctx, mReportProgress, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "reports", len(req.Reports)), f.require(feature.Progress)); err != nil {
		return nil, err
	}
	var bad faults
	size := 0
	for i, r := range req.Reports {
		if err := f.limits.Load().checkReport(r); err != nil {
			bad.add(i, len(req.Reports), err)
		} else {
			size += len(r.Checkpoint.GetPayload())
		}
	}
	if err := c.hold(int64(size)); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Reports, bad, f.backend.ReportProgress, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.ReportProgressResponse{Results: results}, nil
}

func (l *limits) checkReport(r *v1.ReportProgressRequest_Report) error {
	if err := checkToken(r.GetLeaseToken()); err != nil {
		return err
	}
	if p := r.Progress; p != nil {
		if x := p.GetFraction(); !(x >= 0 && x <= 1) { // NaN fails too
			return invalid(reason.InvalidRequest, "progress.fraction", "progress.fraction is %v; it must be between 0 and 1", x)
		}
		p.Text = api.CutError(p.Text, api.MaxProgressBytes)
	}
	if n, limit := len(r.Checkpoint.GetPayload()), valueBytes(l.CheckpointBytes, &l.Limits); n > limit {
		return tooLarge(reason.CheckpointTooLarge, "checkpoint", limit, "the checkpoint has %d bytes, but at most %d are allowed; "+envelope.OffloadAdvice, n, limit)
	}
	if !fitsFormat(r.Checkpoint) {
		return invalid(reason.InvalidRequest, "checkpoint", "the checkpoint is not valid in its format; send it as bytes")
	}
	return nil
}

func (f *Frontend) RerunTask(ctx context.Context, req *v1.RerunTaskRequest) (*v1.RerunTaskResponse, error) {
	return serve(ctx, f, v1.TaskService_RerunTask_FullMethodName, req, f.rerun, func() error {
		if req.NewId != "" {
			if err := checkID("new_id", &req.NewId); err != nil {
				return err
			}
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkID("id", &req.Id), checkKey("key", req.Key), f.require(feature.KeepCompleted))
	})
}

func (f *Frontend) rerun(ctx context.Context, req *v1.RerunTaskRequest) (*v1.RerunTaskResponse, error) {
	got, err := f.backend.GetTask(ctx, &v1.GetTaskRequest{Namespace: req.Namespace, Queue: req.Queue, Id: req.Id, Key: req.Key})
	if err != nil {
		return nil, err
	}
	t := got.GetTask()
	switch {
	case req.NewId == t.Id:
		return nil, invalid(reason.InvalidTaskID, "new_id", "the copy needs an ID of its own")
	case t.State != v1.TaskState_TASK_STATE_COMPLETED:
		return nil, reason.New(codes.FailedPrecondition, reason.TaskNotKept, map[string]string{"task": t.Id}, "task %s is not completed; only a completed task can be run again", t.Id)
	case t.GetPayloadMissing():
		return nil, reason.New(codes.FailedPrecondition, reason.TaskNotKept, map[string]string{"task": t.Id},
			"the payload of task %s has not been restored from the backup yet; try again when the restore has ended", t.Id)
	case t.KeptUntil == nil:
		return nil, reason.New(codes.FailedPrecondition, reason.TaskNotKept, map[string]string{"task": t.Id},
			"the payload of task %s is gone; set keep_completed to keep tasks after their completion", t.Id)
	}
	spec := &v1.TaskSpec{Id: req.NewId, Kind: t.Kind, Payload: t.Payload, PayloadFormat: t.PayloadFormat, Headers: t.Headers, Key: t.Key,
		Priority: t.Priority, FairnessKey: t.FairnessKey, FairnessWeight: t.FairnessWeight, MaxAttempts: t.MaxAttempts, Retry: t.Retry,
		LeaseTime: t.LeaseTime, Timeout: t.Timeout, KeepResult: t.KeepResult, KeepCompleted: t.KeepCompleted, JsonBytes: t.GetJsonBytes()}
	spec.OnFailure = t.OnFailure
	spec.ChildrenInherit = t.ChildrenInherit
	spec.Cost = t.Cost
	if delete(spec.Headers, api.HeaderDeadLetter); spec.JsonBytes {
		spec.PayloadFormat = nil
	}
	if err := f.keepParents(ctx, t, spec); err != nil {
		return nil, err
	}
	if err := f.keepSteps(ctx, t, req.FromStep, spec); err != nil {
		return nil, err
	}
	added, err := f.addOne(ctx, req.Namespace, req.Queue, spec)
	if err != nil {
		return nil, err
	}
	return &v1.RerunTaskResponse{Id: added.Id}, nil
}

// keepParents gives the copy of a task the same parents. It refuses if the copy could not read what the task has read.
func (f *Frontend) keepParents(ctx context.Context, t *v1.Task, spec *v1.TaskSpec) (err error) {
	if spec.After, err = f.backend.KeptParents(ctx, t); err != nil {
		return err
	}
	shortenRefs(spec, t.Queue)
	if err := mayRefer(access.Viewer(ctx), t.Namespace, spec); err != nil {
		return err
	}
	for _, ref := range spec.After {
		got, err := f.backend.AwaitTasks(ctx, &v1.AwaitTasksRequest{Namespace: t.Namespace, Queue: cmp.Or(ref.Queue, t.Queue),
			Tasks: []*v1.AwaitTasksRequest_Item{{Id: ref.Id, Key: ref.Key}}})
		var parent *v1.Task
		if err == nil {
			parent = got.Results[0].Task
		} else if reason.Of(err) != reason.QueueNotFound {
			return err
		}
		// One that was added later only has the parent's ID.
		if parent == nil || parent.ResultState == v1.ResultState_RESULT_STATE_EXPIRED || parent.AddedAt.AsTime().After(t.CompletedAt.AsTime()) {
			return reason.New(codes.FailedPrecondition, reason.TaskNotKept, map[string]string{"task": t.Id, "parent": ref.Id},
				"task %s cannot be run again, because its parent %s or that task's result is no longer kept; add the tasks anew, and give parents a longer keep_result", t.Id, ref.Id)
		}
		// The task has run without this parent's completion, so it ignores failures.
		spec.IgnoreFailedDependencies = spec.IgnoreFailedDependencies || parent.State != v1.TaskState_TASK_STATE_COMPLETED
	}
	return nil
}

// addOne adds a task that has been checked, and returns its refusal as an error.
func (f *Frontend) addOne(ctx context.Context, namespace, queue string, t *v1.TaskSpec) (*v1.AddTasksResponse_Result, error) {
	f.limits.Load().giveID(t)
	resp, err := f.addTasks(ctx, &v1.AddTasksRequest{Namespace: namespace, Queue: queue, Tasks: []*v1.TaskSpec{t}})
	if err != nil {
		return nil, err
	}
	if e := resp.Results[0].Error; e != nil {
		return nil, reason.FromItem(e)
	}
	return resp.Results[0], nil
}
