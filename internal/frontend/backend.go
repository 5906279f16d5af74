package frontend

import (
	"context"
	"errors"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Backend implements the API. Requests that reach it have been checked: names, IDs, durations and sizes are within
// the limits; batches are neither empty nor too large, and have no nil items; the namespace is set; task IDs are set
// and in lower case; polls have a count and a wait, calls a timeout, and lists a page size. Fields that default to
// the queue's configuration may be empty.
//
// A backend returns one result per item, in order, and errors with a reason of
// package api/reason. It must be safe for concurrent use and must return soon
// after ctx is done. It owns the request: payloads may be kept without a copy.
type Backend interface {
	v1.TaskServiceServer
	v1.StepServiceServer
	v1.CallServiceServer
	v1.QueueServiceServer
	v1.ScheduleServiceServer
	// KeptParents returns the field after of a task that GetTask has shown as kept whole.
	KeptParents(context.Context, *v1.Task) ([]*v1.TaskRef, error)
}

// Services supplies the methods of Backend that the frontend never calls. Embed it next to an
// implementation, and the compiler reports every rpc that the implementation lacks.
type Services struct {
	v1.UnsafeTaskServiceServer
	v1.UnsafeStepServiceServer
	v1.UnsafeCallServiceServer
	v1.UnsafeQueueServiceServer
	v1.UnsafeScheduleServiceServer
}

// AddAndAwait is not called, because the frontend makes it of other calls.
func (Services) AddAndAwait(context.Context, *v1.AddAndAwaitRequest) (*v1.AddAndAwaitResponse, error) {
	return nil, errors.ErrUnsupported
}

// RerunTask is not called, because the frontend makes it of other calls.
func (Services) RerunTask(context.Context, *v1.RerunTaskRequest) (*v1.RerunTaskResponse, error) {
	return nil, errors.ErrUnsupported
}
