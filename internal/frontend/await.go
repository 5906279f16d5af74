package frontend

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// The calls that wait for something to happen to tasks.

// wait runs such a call, until the caller leaves or loses its access, or the node stops.
func wait[Req, Resp any](ctx context.Context, c *call, req *Req, backend func(context.Context, *Req) (*Resp, error)) (*Resp, error) {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.f.draining, cancel)()
	resp, err := backend(waiting, req)
	if err != nil {
		return nil, c.whyEnded(ctx, req, err)
	}
	return resp, c.abandoned(ctx, req)
}

// checkWait checks what these calls have in common, and fills in the wait.
func (f *Frontend) checkWait(ctx context.Context, needs string, d **durationpb.Duration) error {
	if f.draining.Err() != nil {
		return shuttingDown()
	}
	l := f.limits.Load()
	return cmp.Or(f.require(needs), l.waiting(ctx, "wait", d, l.DefaultPollWait, 0))
}

func (f *Frontend) WatchLeases(ctx context.Context, req *v1.WatchLeasesRequest) (resp *v1.WatchLeasesResponse, err error) {
	ctx, c, err := f.begin(ctx, mWatchLeases, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "lease_tokens", len(req.LeaseTokens)), f.checkWait(ctx, feature.WatchLeases, &req.Wait)); err != nil {
		return nil, err
	}
	bad := checkTokens(req.LeaseTokens)
	if bad != nil {
		req.Wait = durationpb.New(0)
	}
	results, err := fulfil(ctx, f, &c, req, &req.LeaseTokens, bad, func(ctx context.Context, req *v1.WatchLeasesRequest) (*v1.WatchLeasesResponse, error) {
		return wait(ctx, &c, req, f.backend.WatchLeases)
	}, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.WatchLeasesResponse{Results: results}, nil
}

func (f *Frontend) AwaitTasks(ctx context.Context, req *v1.AwaitTasksRequest) (resp *v1.AwaitTasksResponse, err error) {
	ctx, c, err := f.begin(ctx, mAwaitTasks, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	n := len(req.Tasks)
	if n > api.MaxAwaitedTasks {
		return nil, tooLarge(reason.BatchTooLarge, "tasks", api.MaxAwaitedTasks, "the request has %d tasks, but at most %d are allowed; split it", n, api.MaxAwaitedTasks)
	}
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "tasks", n), f.checkWait(ctx, feature.Results, &req.Wait)); err != nil {
		return nil, err
	}
	var bad faults
	for i := range req.Tasks {
		item := cmp.Or(req.Tasks[i], &v1.AwaitTasksRequest_Item{})
		if err := cmp.Or(checkID("id", &item.Id), checkKey("key", item.Key)); err != nil {
			bad.add(i, n, err)
			req.Wait = durationpb.New(0)
		}
	}
	results, err := fulfil(ctx, f, &c, req, &req.Tasks, bad, c.awaitTasks, func(_ int, err error) *v1.AwaitTasksResponse_Result {
		return &v1.AwaitTasksResponse_Result{Error: reason.Item(err)}
	})
	if err != nil {
		return nil, err
	}
	return &v1.AwaitTasksResponse{Results: results}, nil
}

func (c *call) awaitTasks(ctx context.Context, req *v1.AwaitTasksRequest) (*v1.AwaitTasksResponse, error) {
	resp, err := wait(ctx, c, req, c.f.backend.AwaitTasks)
	if err != nil {
		return nil, err
	}
	c.method.Redact.Apply(c.identity, req.Namespace, req.Queue, resp)
	return resp, nil
}

func (f *Frontend) AddAndAwait(ctx context.Context, req *v1.AddAndAwaitRequest) (resp *v1.AddAndAwaitResponse, err error) {
	ctx, c, err := f.begin(ctx, mAddAndAwait, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), f.checkWait(ctx, feature.Results, &req.Wait)); err != nil {
		return nil, err
	}
	added, key, err := c.addToAwait(ctx, req)
	if err != nil {
		return nil, err
	}
	resp = &v1.AddAndAwaitResponse{Task: &v1.Task{Id: added.Id, Namespace: req.Namespace, Queue: req.Queue}, AlreadyAdded: added.AlreadyAdded, Merged: added.Merged, Warning: added.Warning}
	got, err := c.awaitTasks(ctx, &v1.AwaitTasksRequest{
		Namespace: req.Namespace, Queue: req.Queue, Tasks: []*v1.AwaitTasksRequest_Item{{Id: added.Id, Key: key}},
		Wait: durationpb.New(max(req.Wait.AsDuration()-time.Since(c.start), 0)),
	})
	// The task is stored, and its caller has to learn that. It meets the error again when it goes on waiting.
	if err == nil && got.Results[0].Task != nil {
		resp.Task, resp.Done = got.Results[0].Task, got.Results[0].Done
	}
	return resp, nil
}

// addToAwait adds the task of a request, and returns what helps to find it. The payload is not held during the wait.
func (c *call) addToAwait(ctx context.Context, req *v1.AddAndAwaitRequest) (_ *v1.AddTasksResponse_Result, key string, _ error) {
	t := req.Task
	if err := c.checkAdd(&v1.AddTasksRequest{Namespace: req.Namespace, Queue: req.Queue}, t); err != nil {
		return nil, "", err
	}
	if err := c.hold(taskBytes(t)); err != nil {
		return nil, "", err
	}
	defer func() {
		c.f.bytes.Add(-c.bytes)
		c.bytes, req.Task = 0, nil
	}()
	ctx, cancel := context.WithTimeout(ctx, c.f.limits.Load().RequestTimeout)
	defer cancel()
	added, err := c.f.addOne(ctx, req.Namespace, req.Queue, t)
	return added, t.Key, err
}
