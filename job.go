package switchyard

import (
	"context"
	"time"
)

// Job is one attempt to process a task. It belongs to the handler until the
// handler returns.
type Job struct {
	// ID is the ID of the task, Queue is its queue, and Kind selects its
	// handler.
	ID, Queue, Kind string
	// Payload is the payload from the producer. Copy it to keep it after the
	// handler has returned, because it may be part of a larger block of memory.
	Payload []byte
	// Headers are the headers from the producer, or nil if there are none.
	Headers map[string]string
	// Attempt is the number of this attempt, starting at 1. MaxAttempts is the
	// number of the last one, or UnlimitedAttempts.
	Attempt, MaxAttempts int
	// AddedAt is the time at which the task was added, according to the
	// server's clock.
	AddedAt time.Time
	// LastError is the error of the previous attempt, or "" on the first one.
	LastError string
	// Priority is 1 to 5. FairnessKey is the one that the producer set.
	Priority    int
	FairnessKey string
	// Key is the task's key, and Sequence is as in AddResult.
	Key      string
	Sequence uint64
	// Timeout is the limit of this attempt, or 0. It is the deadline of the
	// handler's context.
	Timeout time.Duration
	// Format is that of the payload. Bytes may still be JSON that nobody has marked.
	Format Format

	// removed says that the job has left the worker's store out of turn.
	removed bool
	source  *source
	// origin is the job itself, and seat its place, from its start on.
	origin *Job
	seat   *seat
	more   *jobExtras
	// received is when its poll returned, which stands for the start of its lease.
	received time.Time
	// next is the following job of its group, until the group starts.
	next  *Job
	token []byte
	// lease is how long the lease lasts each time, deadline when it ends by this
	// process's clock. After the start deadline belongs to the seat.
	lease    time.Duration
	deadline time.Time
}

// LastAttempt reports whether the task becomes dead if this attempt fails.
func (j *Job) LastAttempt() bool {
	return j.MaxAttempts != UnlimitedAttempts && j.Attempt >= j.MaxAttempts
}

// timeoutShare is the share of its timeout that a task may lose while it waits in the worker.
const timeoutShare = 10

// startBy returns when a job with a timeout has to start. The least time lets it reach a handler that is free.
func (j *Job) startBy() time.Time {
	return j.received.Add(max(j.Timeout/timeoutShare, 20*time.Millisecond))
}

// leasedToTimeout reports whether the lease ends with the timeout, which is then what ends the attempt. The server has
// begun both a moment before the job was received.
func (j *Job) leasedToTimeout() bool {
	return j.Timeout > 0 && j.received.Add(j.Timeout).Sub(j.deadline) < 500*time.Millisecond
}

// losesTime reports whether the job has waited for too much of its timeout.
func (j *Job) losesTime(now time.Time) bool { return j.Timeout > 0 && now.After(j.startBy()) }

// Handler processes tasks. It must be safe for concurrent use.
//
// If it returns nil, the task is completed. Any other error means that the
// attempt has failed: the task is retried after its backoff, or becomes dead
// after its last attempt. NotRetryable, RetryAfter, Snooze and ErrRelease change
// this. A panic counts as an error.
//
// ctx ends when the result no longer matters. context.Cause then matches
// ErrTaskCancelled, ErrAttemptTimedOut, ErrLeaseLost or, when the worker is
// stopping and its stop timeout has passed, ErrWorkerStopped. A cancellation also
// matches ErrLeaseLost, so ask for it first. ctx has the values of the context
// that was passed to Run.
type Handler interface {
	HandleTask(ctx context.Context, job *Job) error
}

// HandlerFunc is a function that implements Handler.
type HandlerFunc func(ctx context.Context, job *Job) error

// HandleTask calls f.
func (f HandlerFunc) HandleTask(ctx context.Context, job *Job) error { return f(ctx, job) }
