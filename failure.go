package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// ErrRelease releases the task: another worker can get it immediately, and the
// attempt does not count. To try again later, return Snooze instead. A task
// that every worker releases is delivered again and again.
var ErrRelease = taskerr.ErrRelease

// Snooze returns an error that makes the task ready again after d. Unlike with
// RetryAfter, the attempt does not count, so a task can snooze any number of
// times. The error wraps ErrRelease.
//
// The server refuses a d above its limit, by default a year. The worker reports
// that to OnError, and the lease expires, which does cost an attempt.
func Snooze(d time.Duration) error { return taskerr.Snooze(max(d, 0)) }

// NotRetryable marks an error as permanent. The task becomes dead, even if
// attempts are left. NotRetryable returns nil if err is nil.
func NotRetryable(err error) error {
	if err == nil {
		return nil
	}
	return taskerr.NotRetryable(err)
}

// RetryAfter marks an error so that the next attempt starts after d instead of
// the task's backoff. The attempt counts. A negative d counts as 0, and one above
// the server's limit, by default a year, as the limit. RetryAfter returns nil if
// err is nil.
func RetryAfter(d time.Duration, err error) error {
	if err == nil {
		return nil
	}
	return &taskerr.Marked{Cause: err, After: max(d, 0), Delayed: true}
}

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
	return NotRetryable(taskerr.Typed(FailureInvalidResult, fmt.Errorf("cannot encode the result of type %T: %w", v, err)))
}

const (
	// The server keeps that much of an error text.
	maxErrorText = 4 << 10
	// A panic's stack is cut so that its end is not lost behind it.
	maxStack = 3 << 10
)

// cut shortens the text of an error to at most n bytes of valid UTF-8, in the same way as the server.
func cut(s string, n int) string { return api.CutError(s, n) }

// The types of the failures that Switchyard itself reports. All but the last one
// are the same in every language.
const (
	FailureInvalidPayload   = api.ErrorInvalidPayload
	FailureTimeout          = api.ErrorTimeout
	FailureWorkerCrashed    = api.ErrorWorkerCrashed
	FailureLostInRestore    = api.ErrorLostInRestore
	FailureResultTooLarge   = api.ErrorResultTooLarge
	FailureInvalidResult    = api.ErrorInvalidResult
	FailureInvalidStep      = api.ErrorInvalidStep
	FailureValueUnavailable = api.ErrorValueUnavailable
	FailureInvalidEnvelope  = api.ErrorInvalidEnvelope
	FailureKeyDestroyed     = api.ErrorKeyDestroyed
	FailurePanic            = "panic"
)

// Failure is the error of an attempt, in parts. A handler can return one, also
// wrapped, to choose the type and to pass details to whoever awaits the task.
//
// Other errors get the name of their outermost Go type, such as "fs.PathError".
// The types of errors.New and fmt.Errorf do not count, and the end of a
// context's time is "context.DeadlineExceeded".
type Failure struct {
	// Type is the class of the error, such as "CardDeclined", with at most 255
	// bytes. Errors of different types are in different error groups.
	Type string
	// Message is for people. The default is the text of Err.
	Message string
	Stack   string
	// Details are for programs. Above 4 KiB, they are left out.
	Details Value
	// Err is the cause, if any. It stays in the worker.
	Err error
}

// Error returns "Type: Message".
func (f *Failure) Error() string {
	message := f.message()
	if f.Type == "" || message == "" {
		return f.Type + message
	}
	return f.Type + ": " + message
}

// Unwrap returns Err.
func (f *Failure) Unwrap() error { return f.Err }

func (f *Failure) message() string {
	if f.Message == "" && f.Err != nil {
		return f.Err.Error()
	}
	return f.Message
}

// FailureOf returns the parts that a worker reports for a handler's error.
func FailureOf(err error) (out Failure) {
	out = Failure{Message: err.Error(), Err: err}
	// What the handler or the worker has named goes before the name of any Go type.
	for e := range causes(err) {
		switch e := e.(type) {
		case *Failure:
			// The context that wrappers add stays in the message, and the type is not repeated there.
			out.Message = strings.Replace(out.Message, e.Error(), e.message(), 1)
			out.Type, out.Stack, out.Details = cmp.Or(e.Type, goType(e.Err)), e.Stack, e.Details
			return out
		case *PanicError:
			out.Type, out.Message, out.Stack = FailurePanic, fmt.Sprint(e.Value), e.Stack
			return out
		case *taskerr.Marked:
			if out.Type = e.Type; out.Type != "" {
				return out
			}
		}
	}
	out.Type = goType(err)
	return out
}

// causes yields err and all that it wraps, in the order of errors.As.
func causes(err error) func(yield func(error) bool) {
	return func(yield func(error) bool) {
		for ; err != nil; err = errors.Unwrap(err) {
			if !yield(err) {
				return
			}
			if joined, ok := err.(interface{ Unwrap() []error }); ok {
				for _, one := range joined.Unwrap() {
					for e := range causes(one) {
						if !yield(e) {
							return
						}
					}
				}
			}
		}
	}
}

// goType names the outermost error whose type says something.
func goType(err error) string {
	for e := range causes(err) {
		switch e := e.(type) {
		case *taskerr.Marked:
			continue
		case *reason.Error:
			return cmp.Or(e.Reason(), "switchyard.Error")
		}
		name := strings.TrimLeft(reflect.TypeOf(e).String(), "*")
		switch pkg, own, _ := strings.Cut(name, "."); {
		case pkg == "errors" || pkg == "fmt":
		case strings.IndexFunc(own, unicode.IsUpper) != 0 && errors.Is(e, context.DeadlineExceeded):
			return "context.DeadlineExceeded" // Packages context, net and http each have a private type for it.
		default:
			return name
		}
	}
	return ""
}

// The server's limits on the parts of an error.
const (
	maxFailureType    = 255
	maxFailureDetails = 4 << 10
)

// proto returns nil if the plain text of the error says it all. It leaves out what the server would refuse, because the
// failure itself must arrive.
func (f *Failure) proto() *v1.TaskError {
	if f.Type == "" && f.Stack == "" && f.Details.IsZero() {
		return nil
	}
	out := &v1.TaskError{Type: cut(f.Type, maxFailureType), Message: cut(f.message(), maxErrorText), Stack: cut(f.Stack, maxErrorText)}
	if len(f.Details.Data) <= maxFailureDetails && f.Details.valid() {
		out.Details = f.Details.clone().proto()
	}
	return out
}

func failureOf(p *v1.TaskError) *Failure {
	if p == nil {
		return nil
	}
	return &Failure{Type: p.GetType(), Message: p.GetMessage(), Stack: p.GetStack(), Details: valueOf(p.GetDetails())}
}

// failureReport returns what the server is told about an error.
func failureReport(err error) *v1.FailTasksRequest_Failure {
	parts := FailureOf(err)
	text := err.Error()
	if parts.Stack != "" && !strings.Contains(text, parts.Stack) {
		text += "\n\n" + parts.Stack
	}
	failure := &v1.FailTasksRequest_Failure{Error: cut(text, maxErrorText), ErrorParts: parts.proto()}
	failure.FailedStep = new(failedStep(err))
	var mark *taskerr.Marked
	for rest := err; errors.As(rest, &mark); rest = mark.Cause {
		failure.NotRetryable = failure.NotRetryable || mark.NotRetryable
		if mark.Delayed && failure.RetryDelay == nil {
			failure.RetryDelay = durationpb.New(mark.After)
		}
	}
	return failure
}

// failedStep returns the name of the first step whose failure is among the causes of an error, or "".
func failedStep(err error) string {
	for e := range causes(err) {
		if mark, ok := e.(*taskerr.Marked); ok && mark.Step != "" {
			return mark.Step
		}
	}
	return ""
}
