package worker

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Program does for a worker what needs the public types of the SDK.
type Program interface {
	// NewViews gives each job of a poll its View.
	NewViews(queue string, jobs []Job)
	// PanicError is called where a panic has been recovered. AsPanic finds its result in an error.
	PanicError(value any) error
	AsPanic(err error) (value any, stack string, ok bool)
	// Failure returns a *switchyard.Failure.
	Failure(failureType, message string) error
	// Describe returns what the server is told about a handler's error, without the lease token.
	Describe(err error) *v1.FailTasksRequest_Failure
	// RetryPolicy and AddChildren are for the methods of attempt.Attempt.
	RetryPolicy(policy any) *v1.RetryPolicy
	AddChildren(ctx context.Context, queue string, tasks any, encode valuecodec.EncodeFunc, add func([]*v1.TaskSpec) ([]string, error)) error
}

// View is the switchyard.Job of a Job. The worker keeps no copies of its fields, which middleware may change.
type View interface {
	// Fill sets the fields.
	Fill(wire.LeasedTask)

	ID() string
	Kind() string
	Key() string
	FairnessKey() string
	Headers() map[string]string
	LastError() string
	Attempt() int
	MaxAttempts() int
	LastAttempt() bool
	// Restart makes this attempt the first.
	Restart()

	// Envelope reports whether the payload was encoded by value codecs, and DecodePayload passes it through those of the client.
	Envelope() (envelope.Envelope, bool)
	DecodePayload(ctx context.Context) error
	// Mourns returns the type of the error of the task whose failure the job handles, if it is a failure handler.
	Mourns() (errorType string, ok bool)
	DropPayload()
	// Handle calls the handler.
	Handle(ctx context.Context) error
}
