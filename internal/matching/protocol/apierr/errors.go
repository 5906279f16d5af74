package apierr

import (
	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// ParseUUID parses a task ID, or returns the error for its caller.
func ParseUUID(s string) (routing.TaskID, error) {
	u, err := uuid.Parse(s)
	if err != nil {
		return routing.TaskID{}, reason.New(codes.InvalidArgument, reason.InvalidTaskID, nil, "task id %q is not a UUID", s)
	}
	return routing.TaskID(u), nil
}

var ErrInvalidToken = reason.New(codes.InvalidArgument, reason.InvalidLeaseToken, nil,
	"the lease token is not from this queue; use it as PollTasks returned it")

var ErrInvalidCallToken = reason.New(codes.InvalidArgument, reason.InvalidLeaseToken, nil,
	"the call token is not from this queue; use it as PollCalls returned it")

func TaskNotFound(queue, id string) error {
	meta := map[string]string{"queue": queue, "task": id}
	why := "tasks are remembered for 10 minutes after their end, or while they or their results are kept"
	if outboxid.Is(id) {
		meta["outbox"] = "true"
		why = outboxid.Hint + "; otherwise, " + why
	}
	return reason.New(codes.NotFound, reason.TaskNotFound, meta, "task %s is not in queue %q; %s", id, queue, why)
}

// OperationNotFound is the error for an operation that never existed, or has been forgotten.
func OperationNotFound(queue, id string) error {
	return reason.New(codes.NotFound, reason.OperationNotFound, map[string]string{"queue": queue, "operation": id}, "queue %q has no operation %q", queue, id)
}

// ScheduleNotFound is the error for a schedule that does not exist.
func ScheduleNotFound(queue, name string) error {
	return reason.New(codes.NotFound, reason.ScheduleNotFound, map[string]string{"queue": queue, "schedule": name}, "queue %q has no schedule %q", queue, name)
}

// GoneReasons are those of GoneError.
var GoneReasons = []string{reason.TaskCancelled, reason.TaskMoved, reason.TaskSuperseded, reason.TaskExpired, reason.TaskAlreadyCompleted}

// MetaKept is set in the error about a completed task that is remembered for longer than usual.
const MetaKept = "kept"

// GoneError says how a task ended.
func GoneError(id string, f *rows.Found) error {
	meta := map[string]string{"task": id}
	if f.Lasts() {
		meta[MetaKept] = "true"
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

// QueueFull is the error for a queue that has reached its max_length.
func QueueFull(queue string, limit int64) error {
	return reason.New(codes.ResourceExhausted, reason.QueueFull, map[string]string{"queue": queue},
		"queue %q has reached its max_length of %d waiting tasks; retry when workers have caught up, or raise the limit", queue, limit)
}

// ErrNoRoom refuses what would fill the disks of the store.
func ErrNoRoom(queue string) error {
	return reason.New(codes.ResourceExhausted, reason.DiskFull, map[string]string{"queue": queue},
		"the disks of the store are nearly full, so it accepts no new tasks or other data; process or purge tasks, or free space on the disks")
}

// ErasureNotFound says that a namespace has no erasure with an ID.
func ErasureNotFound(id string) error {
	return reason.New(codes.NotFound, reason.OperationNotFound, map[string]string{"erasure": id}, "the namespace has no erasure %q", id)
}
