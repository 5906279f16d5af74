package switchyard

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Error is an error that a Switchyard server returned, or that occurred on the
// way to it. It has a gRPC code, a machine-readable reason, a message and
// metadata. Use errors.As to get it.
type Error = reason.Error

// These errors are for comparisons with errors.Is. The errors that calls return
// have the same reason but a more specific message.
var (
	ErrQueueNotFound        = taskerr.Sentinel(reason.QueueNotFound, "the queue does not exist")
	ErrQueueAlreadyExists   = taskerr.Sentinel(reason.QueueAlreadyExists, "the queue already exists")
	ErrQueueNotEmpty        = taskerr.Sentinel(reason.QueueNotEmpty, "the queue still has tasks")
	ErrTaskNotFound         = taskerr.ErrTaskNotFound
	ErrTaskAlreadyCompleted = taskerr.ErrTaskAlreadyCompleted
	ErrTaskCancelled        = taskerr.ErrTaskCancelled
	ErrTaskSuperseded       = taskerr.Sentinel(reason.TaskSuperseded, "the task was superseded")
	ErrTaskExpired          = taskerr.Sentinel(reason.TaskExpired, "the task has expired")
	ErrTaskLeased           = taskerr.Sentinel(reason.TaskLeased, "a worker holds the task")
	ErrQueueFull            = taskerr.Sentinel(reason.QueueFull, "the queue has reached its maximum length")
	ErrTaskMoved            = taskerr.Sentinel(reason.TaskMoved, "the task was moved to another queue")
	ErrBatchClosed          = taskerr.Sentinel(reason.BatchClosed, "the batch is full, has a different size, or has ended")
	ErrTooManyDependents    = taskerr.Sentinel(reason.TooManyDependents, "too many tasks depend on tasks in one partition")
	ErrTaskDead             = taskerr.Sentinel(reason.TaskDead, "the task is dead")
	ErrPayloadTooLarge      = taskerr.Sentinel(reason.PayloadTooLarge, "the payload is too large")
	ErrDiskFull             = taskerr.Sentinel(reason.DiskFull, "the store's disks are nearly full")
	ErrQuotaExceeded        = taskerr.Sentinel(reason.QuotaExceeded, "a namespace quota is exhausted")
	ErrOverloaded           = taskerr.Sentinel(reason.Overloaded, "the server is overloaded")
	ErrTaskNotKept          = taskerr.Sentinel(reason.TaskNotKept, "the task is not a completed one that is kept")
	ErrCheckpointTooLarge   = taskerr.Sentinel(reason.CheckpointTooLarge, "the checkpoint is too large")
	ErrTooManyMessages      = taskerr.Sentinel(reason.TooManyMessages, "the task has too many unread messages")
	ErrTooManyStreams       = taskerr.Sentinel(reason.TooManyStreams, "the task has too many streams")
	ErrStreamNotKept        = taskerr.Sentinel(reason.StreamNotKept, "the streams of the task are no longer kept")
	ErrTaskFinishing        = taskerr.Sentinel(reason.TaskFinishing, "the task reads no more messages")
	ErrSignalExists         = taskerr.Sentinel(reason.SignalExists, "the task has that signal with another value")
	ErrLimitNotFound        = taskerr.Sentinel(reason.LimitNotFound, "the limit does not exist")
	ErrLimitInUse           = taskerr.Sentinel(reason.LimitInUse, "queues use the limit")
	ErrInvalidCost          = taskerr.Sentinel(reason.InvalidCost, "the cost does not suit the queue's limit")

	// ErrLeaseLost is also the cause of the cancellation when a job's context
	// ends because its lease was lost.
	ErrLeaseLost = taskerr.ErrLeaseLost
)

// ErrWorkerStopped is the cause of the cancellation when a job's context ends
// because its worker is stopping and the job did not finish within the stop
// timeout.
var ErrWorkerStopped = taskerr.ErrWorkerStopped

// ErrAttemptTimedOut is the cause of the cancellation when a job's context ends
// because of Task.Timeout.
var ErrAttemptTimedOut = taskerr.ErrAttemptTimedOut

// ErrClientClosed is returned by calls of a client that has been closed.
var ErrClientClosed = rpc.ErrClosed

// Reason returns the machine-readable reason of an error, such as
// "QUEUE_NOT_FOUND", or "" if it has none.
func Reason(err error) string { return reason.Of(err) }

// BatchError is returned by AddMany if some of the tasks were not added. The
// results say which ones and why.
type BatchError struct {
	// Failed is the number of tasks that were not added, out of Total.
	Failed, Total int
	// First is the error of the first task that failed.
	First error
}

// Error returns the number of failed tasks and the first error.
func (e *BatchError) Error() string {
	return fmt.Sprintf("%d of %d tasks were not added; first error: %v", e.Failed, e.Total, e.First)
}

// Unwrap returns the first error.
func (e *BatchError) Unwrap() error { return e.First }
