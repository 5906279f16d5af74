package namespaces

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Enforce returns next with quotas on the requests that start work. Those that finish, inspect or remove it always
// pass. connection returns a context that is the same for all requests of a connection and ends with it, or nil.
func (s *Service) Enforce(next frontend.Backend, connection func(request context.Context) context.Context) frontend.Backend {
	return &backend{next, s, connection}
}

type backend struct {
	frontend.Backend
	service    *Service
	connection func(context.Context) context.Context
}

var (
	onePoll  = quota.Amounts{quota.Polls: 1, quota.InFlightPolls: 1}
	oneCall  = quota.Amounts{quota.Adds: 1, quota.InFlightAdds: 1}
	oneAwait = quota.Amounts{quota.InFlightAdds: 1}
)

func (b *backend) PollTasks(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	return admit(ctx, b, req.Namespace, &onePoll, req.Wait, req, b.Backend.PollTasks)
}

func (b *backend) PollCalls(ctx context.Context, req *v1.PollCallsRequest) (*v1.PollCallsResponse, error) {
	return admit(ctx, b, req.Namespace, &onePoll, req.Wait, req, b.Backend.PollCalls)
}

func (b *backend) Call(ctx context.Context, req *v1.CallRequest) (*v1.CallResponse, error) {
	return admit(ctx, b, req.Namespace, &oneCall, req.Timeout, req, b.Backend.Call)
}

func (b *backend) AwaitTasks(ctx context.Context, req *v1.AwaitTasksRequest) (*v1.AwaitTasksResponse, error) {
	return admit(ctx, b, req.Namespace, &oneAwait, req.Wait, req, b.Backend.AwaitTasks)
}

// admit passes on a request that stores nothing. The time that this takes is deducted from wait, so that the request
// still ends before its caller's deadline.
func admit[Req, Resp any](ctx context.Context, b *backend, namespace string, need *quota.Amounts, wait *durationpb.Duration,
	req *Req, next func(context.Context, *Req) (*Resp, error),
) (*Resp, error) {
	t := b.service.tenant(namespace)
	if t == nil {
		return next(ctx, req)
	}
	began := time.Now()
	taken, refusal, err := t.take(ctx, b.connection(ctx), quota.Demand{Fixed: *need})
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		return nil, t.refuse(refusal)
	}
	defer t.release(taken, quota.Amounts{})
	if _, ok := ctx.Deadline(); ok && wait.AsDuration() > 0 {
		left := durationpb.New(max(wait.AsDuration()-time.Since(began), time.Millisecond))
		wait.Seconds, wait.Nanos = left.Seconds, left.Nanos
	}
	return next(ctx, req)
}

// BatchPartition implements frontend.BatchRouter. The requests of a namespace with quotas stay apart, because their connections take turns.
func (b *backend) BatchPartition(namespace, queue string, task *v1.TaskSpec) (int32, bool) {
	next, ok := b.Backend.(frontend.BatchRouter)
	if !ok || b.service.tenants.Load() == nil || b.service.tenant(namespace) != nil {
		return 0, false
	}
	return next.BatchPartition(namespace, queue, task)
}

// AddTasks adds as many of the first tasks as the quotas allow. Otherwise a batch that is larger than a quota could
// never be added.
func (b *backend) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	t := b.service.tenant(req.Namespace)
	if t == nil {
		return b.Backend.AddTasks(ctx, req)
	}
	all, demand := req.Tasks, demandOf(req.Tasks)
	taken, refusal, err := t.take(ctx, b.connection(ctx), demand)
	if err != nil {
		return nil, err
	}
	resp := &v1.AddTasksResponse{}
	if req.Tasks = all[:taken[quota.Tasks]]; len(req.Tasks) > 0 {
		if resp, err = b.add(ctx, t, req, taken, demand.Sizes); err != nil || refusal == nil {
			return resp, err
		}
	}
	rest := all[len(resp.Results):]
	// The first try of a repeated request may be what has filled the namespace. It added tasks from the front, so the
	// search ends at the first new one.
	for ; len(rest) > 0 && refusal.Resource.Stored(); rest = rest[1:] {
		result := b.alreadyAdded(ctx, t, req, rest[0].Id)
		if result == nil {
			break
		}
		resp.Results = append(resp.Results, result)
	}
	if len(resp.Results) == 0 {
		return nil, t.refuse(refusal)
	}
	if len(rest) > 0 {
		refused := reason.Item(t.refuse(refusal))
		for _, task := range rest {
			resp.Results = append(resp.Results, &v1.AddTasksResponse_Result{Id: task.Id, Error: refused})
		}
	}
	return resp, nil
}

// demandOf returns what adding tasks needs. The sizes are close to the stored ones, which the next count puts in their place.
func demandOf(tasks []*v1.TaskSpec) quota.Demand {
	d := quota.Demand{Fixed: quota.Amounts{quota.InFlightAdds: 1}, Sizes: make([]int64, len(tasks))}
	for i, task := range tasks {
		d.Sizes[i] = int64(proto.Size(task))
		if task.Unique.GetWindow() != nil {
			d.Sizes[i] += int64(rows.UniqueName{Key: task.Key, Value: task.Unique.Value}.WindowBytes())
		}
		if len(task.After) > 0 {
			if d.Dependencies == nil {
				d.Dependencies = map[int]int64{}
			}
			d.Dependencies[i] = int64(len(task.After))
		}
	}
	return d
}

// PutSchedule charges only for growth, so that a program that declares its schedules still starts in a full namespace.
func (b *backend) PutSchedule(ctx context.Context, req *v1.PutScheduleRequest) (*v1.PutScheduleResponse, error) {
	t := b.service.tenant(req.Namespace)
	if t == nil {
		return b.Backend.PutSchedule(ctx, req)
	}
	growth := rows.ScheduleBytes(len(req.Name), proto.Size(req.Spec))
	if old, err := b.GetSchedule(ctx, &v1.GetScheduleRequest{Namespace: req.Namespace, Queue: req.Queue, Name: req.Name}); err == nil {
		growth = proto.Size(req.Spec) - proto.Size(old.GetSchedule().GetSpec())
	}
	taken, refusal, err := t.take(ctx, nil, quota.Demand{Fixed: quota.Amounts{quota.Bytes: int64(max(growth, 0))}})
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		return nil, t.refuse(refusal)
	}
	defer t.release(taken, taken)
	return b.Backend.PutSchedule(ctx, req)
}

// AdmitTasks charges a namespace for tasks of these sizes that the server itself is about to add. It returns how many
// of the first ones the quotas allow.
func (s *Service) AdmitTasks(ctx context.Context, namespace string, sizes []int64) int {
	t := s.tenant(namespace)
	if t == nil {
		return len(sizes)
	}
	taken, refusal, err := t.take(ctx, nil, quota.Demand{Sizes: sizes})
	if err != nil {
		return 0
	}
	if refusal != nil {
		t.refused[refusal.Resource].Add(1)
	}
	t.release(taken, quota.Amounts{quota.Tasks: taken[quota.Tasks], quota.Bytes: taken[quota.Bytes]})
	return int(taken[quota.Tasks])
}

// add adds tasks that were admitted. If the request fails, they count, because they may have been stored.
func (b *backend) add(ctx context.Context, t *tenant, req *v1.AddTasksRequest, taken quota.Amounts, sizes []int64) (*v1.AddTasksResponse, error) {
	stored := quota.Amounts{quota.Tasks: taken[quota.Tasks], quota.Bytes: taken[quota.Bytes]}
	defer func() { t.release(taken, stored) }()
	resp, err := b.Backend.AddTasks(ctx, req)
	for i, r := range resp.GetResults() {
		if r.GetAlreadyAdded() || r.GetError() != nil || r.GetMerged() && req.Tasks[i].GetUnique().GetMode() <= v1.Unique_MODE_KEEP_FIRST {
			stored[quota.Tasks]--
			stored[quota.Bytes] -= sizes[i]
		} else if r.GetMerged() {
			// The payload may have replaced a much smaller one, so its bytes stay until the next count.
			stored[quota.Tasks]--
		}
	}
	return resp, err
}

// alreadyAdded returns the result of an add that is known to have no effect, or nil.
func (b *backend) alreadyAdded(ctx context.Context, t *tenant, req *v1.AddTasksRequest, id string) *v1.AddTasksResponse_Result {
	if req.StickyWorker != "" {
		return nil // GetTask does not see sticky queues
	}
	// The lookup counts as an add, or a full namespace could flood the store with lookups.
	taken, refusal, err := t.take(ctx, nil, quota.Demand{Fixed: oneCall})
	if err != nil || refusal != nil {
		return nil
	}
	defer t.release(taken, quota.Amounts{})
	found, err := b.GetTask(ctx, &v1.GetTaskRequest{Namespace: req.Namespace, Queue: req.Queue, Id: id})
	// The id of a merged add leads to another task, which may be much older.
	task := found.GetTask()
	merged := task.GetId() != "" && !strings.EqualFold(task.GetId(), id)
	if err != nil || !merged && time.Since(task.GetAddedAt().AsTime()) >= time.Duration(rows.DedupWindow) {
		return nil
	}
	if merged {
		id = task.GetId()
	}
	return &v1.AddTasksResponse_Result{Id: id, AlreadyAdded: true, Merged: merged, Sequence: task.GetSequence()}
}

const (
	// shortError is how many bytes of an error text are kept even if the namespace is full.
	shortError = 128
	// errorWait bounds how long a failure waits for the ledger. Its lease is running out meanwhile.
	errorWait = 250 * time.Millisecond
)

// FailTasks is never refused. If there is no room for the error texts, it shortens them.
func (b *backend) FailTasks(ctx context.Context, req *v1.FailTasksRequest) (*v1.FailTasksResponse, error) {
	var need quota.Amounts
	for _, f := range req.Failures {
		need[quota.Bytes] += int64(max(len(f.Error)-shortError, 0))
	}
	t := b.service.all()[req.Namespace]
	if t == nil || need[quota.Bytes] == 0 {
		return b.Backend.FailTasks(ctx, req)
	}
	wait, cancel := context.WithTimeout(ctx, errorWait)
	defer cancel()
	taken, refusal, err := t.take(wait, nil, quota.Demand{Fixed: need})
	defer t.release(taken, taken)
	if refusal != nil || err != nil {
		for _, f := range req.Failures {
			// A clone lets go of the memory of the long text.
			f.Error = strings.Clone(api.CutError(f.Error, shortError))
		}
	}
	return b.Backend.FailTasks(ctx, req)
}
