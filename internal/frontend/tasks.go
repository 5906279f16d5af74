package frontend

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func (f *Frontend) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (resp *v1.AddTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mAddTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "tasks", len(req.Tasks)); err != nil {
		return nil, err
	}
	if err := f.limits.Load().checkSticky(req.StickyWorker); err != nil {
		return nil, err
	}
	var bad faults
	var size int64
	var dependencies int
	audited := f.audit == nil
	for i, t := range req.Tasks {
		if err := c.checkAdd(req, t); err != nil {
			// The call as a whole is allowed, so the audit log would not hear of a task that names a forbidden queue.
			if !audited && audit.Refusal(err) {
				f.audit(ctx, c.identity, c.method.Short, req)(err)
				audited = true
			}
			bad.add(i, len(req.Tasks), err)
			continue
		}
		f.limits.Load().giveID(t)
		size += taskBytes(t)
		dependencies += len(t.After)
	}
	// Each costs a read and a write, even if its task is refused in the end.
	if dependencies > api.MaxRequestDependencies {
		return nil, tooLarge(reason.BatchTooLarge, "after", api.MaxRequestDependencies,
			"the tasks of the request have %d dependencies, but at most %d are allowed; split it", dependencies, api.MaxRequestDependencies)
	}
	// The wire's own limit is exact; this one also holds for callers in the
	// process and so allows for the overhead that taskBytes adds.
	if most := int64(f.limits.Load().RequestBytes) + int64(len(req.Tasks))*itemOverhead; size > most {
		return nil, tooLarge(reason.RequestTooLarge, "tasks", f.limits.Load().RequestBytes,
			"the request has %d bytes of tasks, but at most %d are allowed; split it", size, f.limits.Load().RequestBytes)
	}
	if err := c.hold(size); err != nil {
		return nil, err
	}
	all := req.Tasks
	var hint *v1.NodeHint
	add := func(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
		resp, err := f.addTasks(ctx, req)
		hint = resp.GetHint()
		return resp, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Tasks, bad, add, func(i int, err error) *v1.AddTasksResponse_Result {
		return &v1.AddTasksResponse_Result{Id: cut(all[i].GetId(), echoedIDBytes), Error: reason.Item(err)}
	})
	if err != nil {
		return nil, f.offerItemErrors(err)
	}
	return &v1.AddTasksResponse{Results: results, Hint: hint}, nil
}

// offerItemErrors tells the caller of an add with an unknown outcome that it can ask for the outcome of each task.
func (f *Frontend) offerItemErrors(err error) error {
	e := reason.From(err)
	if e.Reason() != reason.OutcomeUnknown || f.require(feature.ItemErrors) != nil {
		return err
	}
	meta := map[string]string{feature.ItemErrors: "true"}
	maps.Copy(meta, e.Meta())
	return reason.New(e.Code(), e.Reason(), meta, "%s", e.Message())
}

// giveID gives an ID to a task that has none.
func (l *limits) giveID(t *v1.TaskSpec) {
	if t.Id == "" {
		t.Id = routing.NewTaskID(l.wall.UnixNano()).String()
	}
}

// checkAdd checks a task of a request. A missing right fails only this task, since clients put the tasks of
// unrelated callers into one request.
func (c *call) checkAdd(req *v1.AddTasksRequest, t *v1.TaskSpec) error {
	l := c.f.limits.Load()
	if t == nil || (!constrained(t) && t.OnFailure == nil) {
		return l.checkTask(t)
	}
	if req.StickyWorker != "" {
		return errConstrainedSticky
	}
	shortenRefs(t, req.Queue)
	if err := l.checkTask(t); err != nil {
		return err
	}
	return mayRefer(c.identity, req.Namespace, t)
}

// echoedIDBytes limits how much of an invalid ID is repeated in its result.
const echoedIDBytes = 100

// pollMargin is how long before the caller's deadline a poll ends, at most.
const pollMargin = 500 * time.Millisecond

// PollTasks implements v1.TaskServiceServer. A poll whose caller has a deadline
// before the end of the wait ends a little before it, so that the caller gets an
// answer. Tasks that were leased for a caller who is gone are released.
func (f *Frontend) PollTasks(ctx context.Context, req *v1.PollTasksRequest) (resp *v1.PollTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mPollTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if f.draining.Err() != nil {
		return nil, shuttingDown()
	}
	if err := f.checkPoll(ctx, req); err != nil {
		return nil, err
	}
	completions, err := f.checkPollCompletions(ctx, &c, req)
	if err != nil {
		return nil, err
	}
	pollCtx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(f.draining, cancel)
	resp, err = f.backend.PollTasks(pollCtx, req)
	stop()
	cancel()
	if err != nil {
		return nil, c.whyEnded(ctx, req, err)
	}
	if err := cmp.Or(c.abandoned(ctx, req), completions.answer(&c, resp)); err != nil {
		f.UndoPoll(req, resp)()
		return nil, err
	}
	c.items(len(resp.Tasks))
	return resp, nil
}

func shuttingDown() error {
	return reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the node is shutting down; poll again")
}

// checkPoll checks a poll and fills in its defaults.
func (f *Frontend) checkPoll(ctx context.Context, req *v1.PollTasksRequest) error {
	l := f.limits.Load()
	if err := l.address(&req.Namespace, req.Queue); err != nil {
		return err
	}
	if err := l.checkIdentity(req.Identity); err != nil {
		return err
	}
	if err := l.checkSticky(req.StickyWorker); err != nil {
		return err
	}
	switch {
	case req.MaxTasks == 0:
		req.MaxTasks = 1
	case req.MaxTasks < 0 || int(req.MaxTasks) > l.PollTasks:
		return tooLarge(reason.InvalidMaxTasks, "max_tasks", l.PollTasks,
			"max_tasks is %d; it must be between 1 and %d", req.MaxTasks, l.PollTasks)
	}
	if req.MaxTasksPerKey < 0 || int(req.MaxTasksPerKey) > l.PollTasks {
		return tooLarge(reason.InvalidMaxTasks, "max_tasks_per_key", l.PollTasks,
			"max_tasks_per_key is %d; it must be between 1 and %d", req.MaxTasksPerKey, l.PollTasks)
	}
	if err := l.checkLease("lease_time", req.LeaseTime); err != nil {
		return err
	}
	if n := len(req.WorkerVersion); n > api.MaxWorkerVersionBytes {
		return tooLarge(reason.InvalidIdentity, "worker_version", api.MaxWorkerVersionBytes,
			"the worker version has %d bytes, but at most %d are allowed", n, api.MaxWorkerVersionBytes)
	}
	req.WorkerVersion = strings.ToValidUTF8(req.WorkerVersion, "")
	if n := req.HeartbeatSeconds; n < 0 || n > api.MaxHeartbeatSeconds {
		return invalid(reason.InvalidDuration, "heartbeat_seconds", "heartbeat_seconds is %d; it must be between 0 and %d", n, api.MaxHeartbeatSeconds)
	}
	if err := cmp.Or(f.checkKinds(req), f.checkPollRef(req), l.checkPollBatches(req.Batches)); err != nil {
		return err
	}
	// This is limits.waiting, except that it keeps the request's own duration, which saves every poll an allocation.
	wait := l.DefaultPollWait
	if req.Wait != nil {
		if err := checkDuration(reason.InvalidDuration, "wait", req.Wait, 0, l.PollWait); err != nil {
			return err
		}
		wait = req.Wait.AsDuration()
	}
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		if left = left - min(left/10, pollMargin); left < wait {
			wait = max(left, 0)
			req.Wait = nil
		}
	}
	if req.Wait == nil {
		req.Wait = durationpb.New(wait)
	}
	return nil
}

// checkKinds checks the kinds of a poll.
func (f *Frontend) checkKinds(req *v1.PollTasksRequest) error {
	switch fit := api.PollKindsFit(req.Kinds); {
	case !req.OnlyKinds:
		// The kinds only inform, so they are no reason to keep a worker from its tasks.
		if !fit {
			req.Kinds = nil
		}
		return nil
	case len(req.Kinds) == 0:
		return invalid(reason.InvalidKind, "kinds", "only_kinds is set, but kinds is empty; list the kinds that the worker takes")
	case !fit:
		return tooLarge(reason.InvalidKind, "kinds", api.MaxPollKinds,
			"with only_kinds, a poll can list at most %d kinds of %d bytes in all; use more queues, or take all kinds", api.MaxPollKinds, api.MaxPollKindBytes)
	}
	return f.require(feature.OnlyKinds)
}

// checkIdentity checks the name that a worker gives itself.
func (l *limits) checkIdentity(identity string) error {
	if len(identity) > l.IdentityBytes {
		return tooLarge(reason.InvalidIdentity, "identity", l.IdentityBytes,
			"the identity has %d bytes, but at most %d are allowed", len(identity), l.IdentityBytes)
	}
	return nil
}

// checkSticky checks the name of a worker that has a queue of its own.
func (l *limits) checkSticky(worker string) error {
	if len(worker) > min(l.IdentityBytes, maxTokenBytes/2) {
		return tooLarge(reason.InvalidIdentity, "sticky_worker", l.IdentityBytes,
			"the worker name has %d bytes, but at most %d are allowed", len(worker), min(l.IdentityBytes, maxTokenBytes/2))
	}
	for i := 0; i < len(worker); i++ {
		if charClass[worker[i]]&charControl != 0 {
			return invalid(reason.InvalidIdentity, "sticky_worker", "the worker name %q contains a control character", shorten(worker))
		}
	}
	return nil
}

func (f *Frontend) CompleteTasks(ctx context.Context, req *v1.CompleteTasksRequest) (resp *v1.CompleteTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mCompleteTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "lease_tokens", len(req.LeaseTokens)); err != nil {
		return nil, err
	}
	bad, err := f.checkCompletions(ctx, &c, req)
	if err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.LeaseTokens, bad, f.backend.CompleteTasks, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.CompleteTasksResponse{Results: results}, nil
}

// checkCompletions returns the faults of the items, and removes their results.
func (f *Frontend) checkCompletions(ctx context.Context, c *call, req *v1.CompleteTasksRequest) (faults, error) {
	bad := checkTokens(req.LeaseTokens)
	if len(req.Results) == 0 {
		return bad, nil
	}
	return f.checkResults(ctx, c, req, bad)
}

func (f *Frontend) ReleaseTasks(ctx context.Context, req *v1.ReleaseTasksRequest) (resp *v1.ReleaseTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mReleaseTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "lease_tokens", len(req.LeaseTokens)); err != nil {
		return nil, err
	}
	if req.Delay.AsDuration() <= 0 {
		req.Delay = nil // The time that the worker wanted to wait for has passed.
	} else if err := checkDuration(reason.InvalidDuration, "delay", req.Delay, 0, f.limits.Load().Delay); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.LeaseTokens, checkTokens(req.LeaseTokens), f.backend.ReleaseTasks, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.ReleaseTasksResponse{Results: results}, nil
}

func (f *Frontend) FailTasks(ctx context.Context, req *v1.FailTasksRequest) (resp *v1.FailTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mFailTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "failures", len(req.Failures)); err != nil {
		return nil, err
	}
	n := len(req.Failures)
	var bad faults
	for i, failure := range req.Failures {
		if err := f.limits.Load().checkFailure(failure); err != nil {
			bad.add(i, n, err)
			continue
		}
		f.fitError(failure)
	}
	results, err := fulfil(ctx, f, &c, req, &req.Failures, bad, f.backend.FailTasks, func(_ int, err error) *v1.FailTasksResponse_Result {
		return &v1.FailTasksResponse_Result{Error: reason.Item(err)}
	})
	if err != nil {
		return nil, err
	}
	return &v1.FailTasksResponse{Results: results}, nil
}

func (f *Frontend) ExtendLeases(ctx context.Context, req *v1.ExtendLeasesRequest) (resp *v1.ExtendLeasesResponse, err error) {
	ctx, c, err := f.begin(ctx, mExtendLeases, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "extensions", len(req.Extensions)); err != nil {
		return nil, err
	}
	n := len(req.Extensions)
	var bad faults
	for i, e := range req.Extensions {
		if err := f.limits.Load().checkExtension(e); err != nil {
			bad.add(i, n, err)
		}
	}
	results, err := fulfil(ctx, f, &c, req, &req.Extensions, bad, f.backend.ExtendLeases, func(_ int, err error) *v1.ExtendLeasesResponse_Result {
		return &v1.ExtendLeasesResponse_Result{Error: reason.Item(err)}
	})
	if err != nil {
		return nil, err
	}
	return &v1.ExtendLeasesResponse{Results: results}, nil
}

func (f *Frontend) GetTask(ctx context.Context, req *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
	return serve(ctx, f, v1.TaskService_GetTask_FullMethodName, req, f.getTask, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		return cmp.Or(checkID("id", &req.Id), checkKey("key", req.Key))
	})
}

func (f *Frontend) RescheduleTask(ctx context.Context, req *v1.RescheduleTaskRequest) (*v1.RescheduleTaskResponse, error) {
	return serve(ctx, f, v1.TaskService_RescheduleTask_FullMethodName, req, f.backend.RescheduleTask, func() error {
		l := f.limits.Load()
		return cmp.Or(l.address(&req.Namespace, req.Queue), checkID("id", &req.Id), checkKey("key", req.Key), l.checkStart(req.RunAt, req.Delay))
	})
}

func (f *Frontend) CancelTask(ctx context.Context, req *v1.CancelTaskRequest) (*v1.CancelTaskResponse, error) {
	return serve(ctx, f, v1.TaskService_CancelTask_FullMethodName, req, f.backend.CancelTask, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		return cmp.Or(checkID("id", &req.Id), checkKey("key", req.Key))
	})
}

func (f *Frontend) CloseBatch(ctx context.Context, req *v1.CloseBatchRequest) (*v1.CloseBatchResponse, error) {
	return serve(ctx, f, v1.TaskService_CloseBatch_FullMethodName, req, f.backend.CloseBatch, func() error {
		if req.Size < 0 {
			return invalid(reason.InvalidDependency, "size", "size is %d; it must be the number of members", req.Size)
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkID("id", &req.Id), checkKey("key", req.Key))
	})
}

// batch checks what all batches have in common and records the size.
func (f *Frontend) batch(c *call, namespace *string, queue, field string, n int) error {
	if err := f.limits.Load().address(namespace, queue); err != nil {
		return err
	}
	if err := f.limits.Load().checkBatch(field, n); err != nil {
		return err
	}
	c.items(n)
	return nil
}

// counted records the number of faults and returns them.
func (f *Frontend) counted(c *call, bad faults) faults {
	if bad != nil {
		f.metrics.faults.WithLabelValues(c.method.Short).Add(float64(bad.count()))
	}
	return bad
}

func failedItem(_ int, err error) *v1.ItemResult { return &v1.ItemResult{Error: reason.Item(err)} }

// checkTokens checks the form of lease tokens.
func checkTokens(tokens [][]byte) (bad faults) {
	for i, t := range tokens {
		if err := checkToken(t); err != nil {
			bad.add(i, len(tokens), err)
		}
	}
	return bad
}

// checkFailure checks one failure.
func (l *limits) checkFailure(f *v1.FailTasksRequest_Failure) error {
	if f == nil {
		return invalid(reason.InvalidRequest, "failures", "the failure is missing")
	}
	if err := checkToken(f.LeaseToken); err != nil {
		return err
	}
	f.RetryDelay = l.nearestDelay(f.RetryDelay)
	return nil
}

// nearestDelay returns the possible delay that is nearest to d, or nil for nil. Refusing d would lose a result: the
// attempt is over, and its worker cannot try again with another value.
func (l *limits) nearestDelay(d *durationpb.Duration) *durationpb.Duration {
	if d == nil {
		return nil
	}
	return durationpb.New(min(max(d.AsDuration(), 0), l.Delay))
}

// checkExtension checks one extension.
func (l *limits) checkExtension(e *v1.ExtendLeasesRequest_Extension) error {
	if e == nil {
		return invalid(reason.InvalidRequest, "extensions", "the extension is missing")
	}
	if err := checkToken(e.LeaseToken); err != nil {
		return err
	}
	if e.DeferTimeout != nil {
		if err := checkDuration(reason.InvalidDuration, "defer_timeout", e.DeferTimeout, 0, l.TimeToLive); err != nil {
			return err
		}
		if Require(l.level, feature.DeferredTimeouts) != nil {
			e.DeferTimeout = nil
		}
	}
	return l.checkLease("lease_time", e.LeaseTime)
}
