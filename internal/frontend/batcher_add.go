package frontend

import (
	"cmp"
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// waiter is a caller whose goroutine waits for its task to pass a batcher.
type waiter struct {
	pendingAdd
	done    chan struct{}
	results [1]*v1.AddTasksResponse_Result
	resp    v1.AddTasksResponse
	err     error
}

func (w *waiter) deliver(result *v1.AddTasksResponse_Result, hint *v1.NodeHint, err error) {
	w.results[0] = result
	w.resp.Hint = hint
	w.err = err
	close(w.done)
}

// addTasks is the backend's AddTasks, by way of a batcher if the request has one. ctx has a deadline.
func (f *Frontend) addTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	key, ok := f.batcherOf(req)
	if !ok {
		return f.backend.AddTasks(ctx, req)
	}
	deadline, _ := ctx.Deadline()
	w := &waiter{done: make(chan struct{})}
	w.pendingAdd = pendingAdd{ctx: ctx, deadline: deadline, task: req.Tasks[0], bytes: taskBytes(req.Tasks[0]), receiver: w}
	f.join(key, &w.pendingAdd)
	select {
	case <-w.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if w.err != nil {
		return nil, cmp.Or(ctx.Err(), w.err) // The request is cancelled when its callers leave, for whatever reason.
	}
	w.resp.Results = w.results[:]
	return &w.resp, nil
}

// Add is a call of AddTasks that needs no goroutine. It must not be copied or used again.
type Add struct {
	Request v1.AddTasksRequest
	// Caller gets the outcome, once and on any goroutine. It must not block.
	Caller interface {
		Added(*v1.AddTasksResponse_Result, *v1.NodeHint, error)
	}

	call       call
	pendingAdd pendingAdd
}

// StartAdd begins a call with one task, which has so much time, or the default for zero. It returns false if the call has to be made
// with AddTasks instead, as an invalid one has. The caller must be known without a lookup.
func (f *Frontend) StartAdd(ctx context.Context, a *Add, timeout time.Duration) bool {
	req, l, now := &a.Request, f.limits.Load(), time.Now()
	if len(req.Tasks) != 1 || l.address(&req.Namespace, req.Queue) != nil || l.checkTask(req.Tasks[0]) != nil {
		return false
	}
	l.giveID(req.Tasks[0])
	key, ok := f.batcherOf(req)
	if !ok {
		return false
	}
	a.pendingAdd = pendingAdd{ctx: ctx, deadline: now.Add(cmp.Or(timeout, l.RequestTimeout)), task: req.Tasks[0], bytes: taskBytes(req.Tasks[0]), receiver: a}
	a.call = call{f: f, method: mAddTasks, start: now}
	err := a.call.admit(ctx, req)
	if err == nil {
		a.call.items(1)
		err = a.call.hold(a.pendingAdd.bytes)
	}
	if err != nil {
		a.deliver(nil, nil, err)
	} else {
		f.join(key, &a.pendingAdd)
	}
	return true
}

func (a *Add) deliver(result *v1.AddTasksResponse_Result, hint *v1.NodeHint, err error) {
	a.call.end(&err)
	a.Caller.Added(result, hint, err)
}
