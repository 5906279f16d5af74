package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Call is a request that waits for the answer of a worker. See Client.Call.
type Call struct {
	// Kind is the name of the handler, 1 to 255 bytes.
	Kind string
	// Payload is passed to the handler unchanged.
	Payload []byte
	// Headers are passed to the handler unchanged.
	Headers map[string]string
	// Timeout is how long to wait for the answer: 10 s by default, 60 s at
	// most. The call also ends at the deadline of the context.
	Timeout time.Duration
}

// CallError is an error that a worker returned for a call.
type CallError struct {
	// Text is the error text of the worker, and Identity is its name.
	Text, Identity string
}

// Error returns the error text of the worker.
func (e *CallError) Error() string { return e.Text }

// ErrNoPoller means that no worker took the call in time.
var ErrNoPoller = taskerr.Sentinel(reason.NoPoller, "no worker took the call")

// ErrCallTimedOut means that a worker took the call but did not answer in time.
var ErrCallTimedOut = taskerr.Sentinel(reason.CallTimedOut, "the worker did not answer in time")

// Call sends a request to a worker of a queue, a CallWorker, and returns its
// answer.
//
// Calls are never stored. Once a worker has started to handle a call, the call
// is not retried. If the worker returns an error, Call returns a *CallError.
func (c *Client) Call(ctx context.Context, queue string, call Call) (_ []byte, err error) {
	request := &v1.CallRequest{
		Namespace: c.opts.namespace, Queue: queue, Kind: call.Kind, Payload: call.Payload, Headers: call.Headers,
	}
	timeout := 10 * time.Second
	if call.Timeout != 0 {
		timeout = call.Timeout
		request.Timeout = durationpb.New(call.Timeout)
	}
	callCtx, cancel := context.WithTimeout(ctx, max(timeout, 0)+polling.Grace)
	defer cancel()
	tries := c.rpc.Attempts("call queue")
	defer func() { tries.End(err) }()
	for {
		response, err := c.calls.Call(callCtx, request)
		switch {
		case err == nil && response.GetError() != "":
			return nil, &CallError{Text: response.GetError(), Identity: response.GetIdentity()}
		case err == nil:
			return response.GetPayload(), nil
		case c.rpc.Ctx.Err() != nil:
			return nil, ErrClientClosed
		// Only what certainly never reached a worker is tried again.
		case !errclass.RefusedForNow(err) || !tries.Again(callCtx, err):
			return nil, rpc.CallError(ctx, "call queue", quote(queue), err)
		}
	}
}

// AddSticky adds tasks to the sticky queue of a worker, so that only this
// worker gets them. If the worker has not polled this queue recently, AddSticky
// fails with ErrStickyWorkerUnavailable. Add the tasks to the normal queue
// then.
//
// AddSticky sends one request, which is not combined with others. The results
// are in the order of the tasks. Results of rejected tasks have no ID.
func (c *Client) AddSticky(ctx context.Context, queue, worker string, tasks ...Task) ([]AddResult, error) {
	if worker == "" {
		return nil, errors.New("switchyard: a sticky queue needs a worker name")
	}
	return c.wrapAdd(func(ctx context.Context, queue string, tasks []Task) ([]AddResult, error) {
		return c.addSticky(ctx, queue, worker, tasks)
	})(ctx, queue, tasks)
}

func (c *Client) addSticky(ctx context.Context, queue, worker string, tasks []Task) ([]AddResult, error) {
	tasks, err := c.encodeTasks(ctx, queue, tasks, c.opts.codecs.Encode)
	if err != nil {
		return nil, err
	}
	request := &v1.AddTasksRequest{Namespace: c.opts.namespace, Queue: queue, StickyWorker: worker}
	for i := range tasks {
		id := tasks[i].ID
		if id == "" {
			id = NewID()
		}
		if err := c.requireForTask(ctx, &tasks[i]); err != nil {
			return nil, err
		}
		spec, err := tasks[i].spec(id)
		if err != nil {
			return nil, addError(ctx, queue, err)
		}
		request.Tasks = append(request.Tasks, spec)
	}
	var response *v1.AddTasksResponse
	var unsure error // of an earlier try, which may have got through
	err = c.rpc.Do(ctx, opAdd, quote(queue), func(ctx context.Context, _ bool) (err error) {
		response, err = c.rpc.Tasks.AddTasks(ctx, request)
		switch why := reason.Of(err); {
		case err == nil:
		case why == reason.StickyWorkerUnavailable:
			return cmp.Or(unsure, err) // the caller takes it to mean that nothing was done
		case !errclass.RefusedForNow(err):
			unsure = err
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	results := make([]AddResult, len(tasks))
	failed := &BatchError{Total: len(tasks)}
	for i, r := range response.GetResults() {
		if err := reason.FromItem(r.GetError()); err != nil {
			results[i].Err = err
			if failed.Failed++; failed.First == nil {
				failed.First = err
			}
			continue
		}
		results[i] = AddResult{ID: r.GetId(), AlreadyAdded: r.GetAlreadyAdded()}
	}
	if failed.Failed > 0 {
		return results, failed
	}
	return results, nil
}

// ErrStickyWorkerUnavailable means that the worker is not polling its sticky
// queue.
var ErrStickyWorkerUnavailable = taskerr.Sentinel(reason.StickyWorkerUnavailable, "the worker is not polling its sticky queue")

// spec is the task as the generated code has it.
func (t *Task) spec(id string) (*v1.TaskSpec, error) {
	encoded, err := appendTask(nil, t, id)
	if err != nil {
		return nil, err
	}
	var one v1.AddTasksRequest // appendTask makes a field of it
	if err := proto.Unmarshal(encoded, &one); err != nil {
		return nil, fmt.Errorf("cannot encode the task: %w", err)
	}
	return one.GetTasks()[0], nil
}
