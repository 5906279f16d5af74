package switchyard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Error is an error that a Switchyard server returned, or that occurred on the
// way to it. It has a gRPC code, a machine-readable reason, a message and
// metadata. Use errors.As to get it.
type Error = reason.Error

// These errors are for comparisons with errors.Is. The errors that calls return
// have the same reason but a more specific message.
var (
	ErrQueueNotFound        = sentinel(reason.QueueNotFound, "the queue does not exist")
	ErrQueueAlreadyExists   = sentinel(reason.QueueAlreadyExists, "the queue already exists")
	ErrQueueNotEmpty        = sentinel(reason.QueueNotEmpty, "the queue still has tasks")
	ErrTaskNotFound         = sentinel(reason.TaskNotFound, "the task does not exist")
	ErrTaskAlreadyCompleted = sentinel(reason.TaskAlreadyCompleted, "the task is already completed")
	ErrTaskCancelled        = sentinel(reason.TaskCancelled, "the task was cancelled")
	ErrTaskSuperseded       = sentinel(reason.TaskSuperseded, "the task was superseded")
	ErrTaskExpired          = sentinel(reason.TaskExpired, "the task has expired")
	ErrTaskLeased           = sentinel(reason.TaskLeased, "a worker holds the task")
	ErrQueueFull            = sentinel(reason.QueueFull, "the queue has reached its maximum length")
	ErrTaskMoved            = sentinel(reason.TaskMoved, "the task was moved to another queue")
	ErrBatchClosed          = sentinel(reason.BatchClosed, "the batch is full, has a different size, or has ended")
	ErrTooManyDependents    = sentinel(reason.TooManyDependents, "too many tasks depend on tasks in one partition")
	ErrTaskDead             = sentinel(reason.TaskDead, "the task is dead")
	ErrPayloadTooLarge      = sentinel(reason.PayloadTooLarge, "the payload is too large")
	ErrDiskFull             = sentinel(reason.DiskFull, "the store's disks are nearly full")
	ErrQuotaExceeded        = sentinel(reason.QuotaExceeded, "a namespace quota is exhausted")
	ErrOverloaded           = sentinel(reason.Overloaded, "the server is overloaded")
	ErrTaskNotKept          = sentinel(reason.TaskNotKept, "the task is not a completed one that is kept")
	ErrCheckpointTooLarge   = sentinel(reason.CheckpointTooLarge, "the checkpoint is too large")
	ErrTooManyMessages      = sentinel(reason.TooManyMessages, "the task has too many unread messages")
	ErrSignalExists         = sentinel(reason.SignalExists, "the task has that signal with another value")

	// ErrLeaseLost is also the cause of the cancellation when a job's context
	// ends because its lease was lost.
	ErrLeaseLost = sentinel(reason.LeaseLost, "the task's lease was lost")
)

// ErrWorkerStopped is the cause of the cancellation when a job's context ends
// because its worker is stopping and the job did not finish within the stop
// timeout.
var ErrWorkerStopped = errors.New("switchyard: the worker is stopping")

// ErrAttemptTimedOut is the cause of the cancellation when a job's context ends
// because of Task.Timeout.
var ErrAttemptTimedOut = errors.New("switchyard: the attempt has reached its timeout")

// ErrClientClosed is returned by calls of a client that has been closed.
var ErrClientClosed = errors.New("switchyard: the client is closed")

func sentinel(r, text string) error { return reason.New(reason.Code(r), r, nil, "%s", text) }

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

// callError turns what gRPC returned into the error for the user: what was
// tried, the server's reason, and the end of the context if that was it.
func callError(ctx context.Context, op, what string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrClientClosed) {
		return err
	}
	if end := contextEnd(ctx, err); end != nil {
		if errors.Is(err, end) {
			return fmt.Errorf("%s %s: %w", op, what, err)
		}
		return fmt.Errorf("%s %s: %w: %w", op, what, end, reason.From(err))
	}
	return fmt.Errorf("%s %s: %w", op, what, reason.From(err))
}

// contextEnd returns why the context ended, nil if it did not. gRPC may notice
// a deadline a moment before the context does, so its word counts as well.
func contextEnd(ctx context.Context, err error) error {
	if end := ctx.Err(); end != nil {
		return end
	}
	if deadline, ok := ctx.Deadline(); ok && status.Code(err) == codes.DeadlineExceeded &&
		time.Until(deadline) < 10*time.Millisecond {
		return context.DeadlineExceeded
	}
	return nil
}
