package queues

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// StoreError turns the store's errors into those that callers get. What a function of
// this package returned keeps its reason, also when it ran on another node.
func (q *Queues) StoreError(err error) error {
	var known *reason.Error // errors of the store are such, too
	if err == nil || errors.As(err, &known) {
		return err
	}
	if reason.Of(err) != "" {
		return reason.From(err)
	}
	var p *PanicError
	if errors.As(err, &p) {
		return q.internalError(p)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, rows.ErrNotMigrated):
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
	case errors.Is(err, rows.ErrCorrupt):
		return reason.New(codes.Unavailable, reason.StorageFailed, nil, "%v; an operator can check the queue with `switchyard queue repair`", err)
	}
	return reason.New(codes.Unavailable, reason.StorageFailed, nil, "the store failed: %v", err)
}

// PanicError is a panic that was caught.
type PanicError struct {
	Value any
	Stack []byte
}

func (p *PanicError) Error() string { return fmt.Sprintf("panic: %v", p.Value) }

// Caught makes an error of what recover returned.
func Caught(value any) *PanicError { return &PanicError{value, debug.Stack()} }

// catch, deferred, makes an error of a panic.
func (q *Queues) Catch(err *error) {
	if v := recover(); v != nil {
		*err = q.internalError(Caught(v))
	}
}

// Guarded runs fn, and makes an error of its panic.
func (q *Queues) Guarded(fn func() error) (err error) {
	defer q.Catch(&err)
	return fn()
}

// internalError is what the caller gets whose call panicked, without harm to the partition.
func (q *Queues) internalError(p *PanicError) error {
	q.log.Error("a call panicked; please report this", "panic", p.Value, "stack", string(p.Stack))
	return reason.New(codes.Internal, reason.Internal, nil, "internal error; see the log of the server")
}

func ParseUUID(s string) (routing.TaskID, error) {
	u, err := uuid.Parse(s)
	if err != nil {
		return routing.TaskID{}, reason.New(codes.InvalidArgument, reason.InvalidTaskID, nil, "task id %q is not a UUID", s)
	}
	return routing.TaskID(u), nil
}

var ErrInvalidToken = reason.New(codes.InvalidArgument, reason.InvalidLeaseToken, nil,
	"the lease token is not from this queue; use it as PollTasks returned it")

func TaskNotFound(queue, id string) error {
	meta := map[string]string{"queue": queue, "task": id}
	why := "tasks are remembered for 10 minutes after their end, or while they or their results are kept"
	if outboxid.Is(id) {
		meta["outbox"] = "true"
		why = outboxid.Hint + "; otherwise, " + why
	}
	return reason.New(codes.NotFound, reason.TaskNotFound, meta, "task %s is not in queue %q; %s", id, queue, why)
}

var ErrInvalidCallToken = reason.New(codes.InvalidArgument, reason.InvalidLeaseToken, nil,
	"the call token is not from this queue; use it as PollCalls returned it")

// goneReasons are those of GoneError.
var goneReasons = []string{reason.TaskCancelled, reason.TaskMoved, reason.TaskSuperseded, reason.TaskExpired, reason.TaskAlreadyCompleted}

// metaKept is set in the error about a completed task that is remembered for longer than usual.
const metaKept = "kept"

// GoneError says how a task ended.
func GoneError(id string, f *rows.Found) error {
	meta := map[string]string{"task": id}
	if f.Lasts() {
		meta[metaKept] = "true"
	}
	switch f.Ended {
	case rows.EndingCancelled:
		return reason.New(codes.FailedPrecondition, reason.TaskCancelled, meta, "task %s was cancelled", id)
	case rows.EndingMoved:
		return reason.New(codes.FailedPrecondition, reason.TaskMoved, meta, "task %s was moved to another queue", id)
	case rows.EndingSuperseded:
		return reason.New(codes.FailedPrecondition, reason.TaskSuperseded, meta, "task %s was superseded by another task with its unique value", id)
	case rows.EndingExpired:
		return reason.New(codes.FailedPrecondition, reason.TaskExpired, meta, "task %s was dropped because its time to live had expired", id)
	}
	return reason.New(codes.FailedPrecondition, reason.TaskAlreadyCompleted, meta, "task %s is already completed", id)
}

// deletedWithQueue explains a lease of a queue that does not exist.
func deletedWithQueue(queue string, token []byte) error {
	t, ok := routing.ParseToken(token)
	if !ok {
		return ErrInvalidToken
	}
	return reason.New(codes.FailedPrecondition, reason.TaskCancelled, map[string]string{"task": t.ID.String()},
		"task %s was cancelled, because queue %q was deleted", t.ID, queue)
}

// QueueFull is the error for a queue that has reached its max_length.
func QueueFull(queue string, limit int64) error {
	return reason.New(codes.ResourceExhausted, reason.QueueFull, map[string]string{"queue": queue},
		"queue %q has reached its max_length of %d waiting tasks; retry when workers have caught up, or raise the limit", queue, limit)
}
