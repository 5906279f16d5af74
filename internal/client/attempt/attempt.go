package attempt

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The keys of values in a handler's context.
type (
	// Key has the Attempt, until its handler has returned.
	Key struct{}
	// StepKey has the name of the step that is running.
	StepKey struct{}
	// RestartKey is set by a test that wants the handler to start again after each step.
	RestartKey struct{}
)

// Attempt is a leased task whose handler is running. It is safe for concurrent use.
type Attempt interface {
	TaskID() string
	// Journal reads all pages of the journal.
	Journal() (*v1.Journal, error)
	// Record stores a step, and returns what the server has of it, if anything. It keeps trying for as long as the lease lasts.
	Record(*v1.RecordStepsRequest_Record) (*v1.Step, error)
	// Describe returns an error as the worker would report it.
	Describe(err error) (_ *v1.TaskError, notRetryable bool)
	// AddChildren passes a []switchyard.Task through the client's middleware to add, which returns the IDs if it knows them.
	AddChildren(ctx context.Context, queue string, tasks any, add func([]*v1.TaskSpec) ([]string, error)) error
	// Over reports whether the attempt was cancelled or has timed out, and Stopping whether the worker is stopping.
	Over() bool
	Stopping() bool
	// CaughtUp says that the handler has passed the steps of its journal.
	CaughtUp()
	// Run returns what the first call has made.
	Run(first func() Run) Run
}

// Run is the state of an attempt's steps.
type Run interface {
	// End waits for the steps that are running, and returns the outcome of a handler that has returned err.
	End(err error) error
}

// Finished reports whether an entry of a journal is a step that will not run again.
func Finished(s *v1.Step) bool {
	state := s.GetState()
	return s.GetType() != v1.StepType_STEP_TYPE_CHILD && (state == v1.StepState_STEP_STATE_COMPLETED || state == v1.StepState_STEP_STATE_FAILED)
}
