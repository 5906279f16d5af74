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

// Handler processes tasks. It must be safe for concurrent use.
//
// If it returns nil, the task is completed. Any other error means that the
// attempt has failed: the task is retried after its backoff, or becomes dead
// after its last attempt. NotRetryable, RetryAfter, Snooze and ErrRelease change
// this. A panic counts as an error.
//
// ctx is cancelled when the result no longer matters because the lease was
// lost, or when the worker is stopping and its stop timeout has passed.
// context.Cause returns ErrLeaseLost or ErrWorkerStopped. ctx has the values of
// the context that was passed to Run.
type Handler interface {
	HandleTask(ctx context.Context, job *Job) error
}

// HandlerFunc is a function that implements Handler.
type HandlerFunc func(ctx context.Context, job *Job) error

// HandleTask calls f.
func (f HandlerFunc) HandleTask(ctx context.Context, job *Job) error { return f(ctx, job) }
