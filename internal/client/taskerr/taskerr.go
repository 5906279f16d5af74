package taskerr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
)

var (
	// ErrRelease is switchyard.ErrRelease.
	ErrRelease = errors.New("switchyard: released by the handler")
	// ErrWorkerStopped is switchyard.ErrWorkerStopped.
	ErrWorkerStopped = errors.New("switchyard: the worker is stopping")
	// ErrAttemptTimedOut is switchyard.ErrAttemptTimedOut.
	ErrAttemptTimedOut = errors.New("switchyard: the attempt has reached its timeout")
)

// These match the server's errors with the same reasons.
var (
	ErrLeaseLost            = Sentinel(reason.LeaseLost, "the task's lease was lost")
	ErrTaskNotFound         = Sentinel(reason.TaskNotFound, "the task does not exist")
	ErrTaskAlreadyCompleted = Sentinel(reason.TaskAlreadyCompleted, "the task is already completed")
	ErrTaskCancelled        = Sentinel(reason.TaskCancelled, "the task was cancelled")
)

// Sentinel returns an error for comparisons with errors.Is.
func Sentinel(r, text string) error { return reason.New(reason.Code(r), r, nil, "%s", text) }

// Snooze releases a task for so long.
type Snooze time.Duration

func (e Snooze) Error() string { return fmt.Sprintf("switchyard: snoozed for %v", time.Duration(e)) }
func (Snooze) Unwrap() error   { return ErrRelease }

// ErrWaitForLimit is switchyard.ErrWaitForLimit.
var ErrWaitForLimit error = waitForLimit{}

type waitForLimit struct{}

func (waitForLimit) Error() string {
	return "switchyard: the limit has no room for the call yet; return this error, and the task waits on the server"
}
func (waitForLimit) Unwrap() error { return ErrRelease }

// Hold snoozes a task, and holds back its queue, its fairness key or its limit as long.
type Hold struct {
	For        Snooze
	Key, Limit bool
}

func (e Hold) Error() string {
	return fmt.Sprintf("switchyard: held back for %v", time.Duration(e.For))
}
func (e Hold) Unwrap() error { return e.For }

// Marked is an error that says what to do with the task, or what type its failure has. Its text is that of its cause.
type Marked struct {
	Cause        error
	NotRetryable bool
	// Delayed says that After replaces the backoff.
	Delayed bool
	After   time.Duration
	Type    string
	// Step names the step that has failed with Cause, if any.
	Step string
}

func (e *Marked) Error() string { return e.Cause.Error() }
func (e *Marked) Unwrap() error { return e.Cause }

// NotRetryable marks an error as permanent.
func NotRetryable(err error) error { return &Marked{Cause: err, NotRetryable: true} }

// Typed gives an error a type.
func Typed(failureType string, err error) error { return &Marked{Cause: err, Type: failureType} }

// Unread says that the worker could not read a job's payload, checkpoint, journal or parents' results, so the handler is not at fault.
type Unread struct{ Err error }

func (e Unread) Error() string { return e.Err.Error() }
func (e Unread) Unwrap() error { return e.Err }

// TimedOut returns the error of an attempt whose handler has returned err after its timeout.
func TimedOut(timeout time.Duration, err error) error {
	if err == nil || errors.Is(err, ErrRelease) {
		err = context.DeadlineExceeded
	}
	return Typed(api.ErrorTimeout, fmt.Errorf("took longer than %v: %w", timeout, err))
}
