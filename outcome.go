package switchyard

import (
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/api"
)

// ErrRelease releases the task: another worker can get it immediately, and the
// attempt does not count. To try again later, return Snooze instead. A task
// that every worker releases is delivered again and again.
var ErrRelease = errors.New("switchyard: released by the handler")

// Snooze returns an error that makes the task ready again after d. Unlike with
// RetryAfter, the attempt does not count, so a task can snooze any number of
// times. The error wraps ErrRelease.
//
// The server refuses a d above its limit, by default a year. The worker reports
// that to OnError, and the lease expires, which does cost an attempt.
func Snooze(d time.Duration) error { return snoozeError(max(d, 0)) }

type snoozeError time.Duration

func (e snoozeError) Error() string {
	return fmt.Sprintf("switchyard: snoozed for %v", time.Duration(e))
}
func (snoozeError) Unwrap() error { return ErrRelease }

// NotRetryable marks an error as permanent. The task becomes dead, even if
// attempts are left. NotRetryable returns nil if err is nil.
func NotRetryable(err error) error {
	if err == nil {
		return nil
	}
	return &handlerError{cause: err, notRetryable: true}
}

// RetryAfter marks an error so that the next attempt starts after d instead of
// the task's backoff. The attempt counts. A negative d counts as 0, and one above
// the server's limit, by default a year, as the limit. RetryAfter returns nil if
// err is nil.
func RetryAfter(d time.Duration, err error) error {
	if err == nil {
		return nil
	}
	return &handlerError{cause: err, after: max(d, 0), delayed: true}
}

// handlerError is an error with an order for what to do with the task.
type handlerError struct {
	cause        error
	notRetryable bool
	delayed      bool
	after        time.Duration
	failureType  string
}

func (e *handlerError) Error() string { return e.cause.Error() }
func (e *handlerError) Unwrap() error { return e.cause }

// PanicError is the error that represents a panic of a handler.
type PanicError struct {
	// Value is the value that was passed to panic.
	Value any
	// Stack is the stack of the goroutine, truncated to a few kilobytes.
	Stack string
}

// Error returns the value and the stack.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v\n\n%s", e.Value, e.Stack) }

// Unwrap returns the value if it is an error.
func (e *PanicError) Unwrap() error {
	err, _ := e.Value.(error)
	return err
}

func invalidResult(v any, err error) error {
	return NotRetryable(typed(FailureInvalidResult, fmt.Errorf("cannot encode the result of type %T: %w", v, err)))
}

// errGoexit is the error of a handler that ended its goroutine.
var errGoexit = errors.New("the handler called runtime.Goexit")

const (
	// The server keeps that much of an error text.
	maxErrorText = 4 << 10
	// A panic's stack is cut so that its end is not lost behind it.
	maxStack = 3 << 10
)

// cut shortens the text of an error to at most n bytes of valid UTF-8, in the same way as the server.
func cut(s string, n int) string { return api.CutError(s, n) }
