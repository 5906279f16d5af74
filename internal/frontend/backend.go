package frontend

import v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"

// Backend does what the API promises. Requests that reach it are checked: names,
// ids, durations and sizes are within the limits, batches are neither empty nor
// too large and have no nil items, the namespace is set, task ids are set and in
// lower case, polls have a number and a wait and calls a timeout, lists have a page size. Fields
// that fall back to the queue's configuration may still be empty.
//
// A backend returns one result per item, in order, and errors with a reason of
// package api/reason. It must be safe for concurrent use and must return soon
// after ctx is done. It owns the request: payloads may be kept without a copy.
type Backend interface {
	v1.TaskServiceServer
	v1.CallServiceServer
	v1.QueueServiceServer
	v1.ScheduleServiceServer
}

// Services supplies the unexported methods of Backend, and no others. Embed it next to an
// implementation, and the compiler reports every rpc that the implementation lacks.
type Services struct {
	v1.UnsafeTaskServiceServer
	v1.UnsafeCallServiceServer
	v1.UnsafeQueueServiceServer
	v1.UnsafeScheduleServiceServer
}
