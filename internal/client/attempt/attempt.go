package attempt

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The keys of values in a handler's context.
type (
	// Key has the Attempt. After its handler has returned, it has one only if that has used it.
	Key struct{}
	// StepKey has the Step that is running.
	StepKey struct{}
	// RestartKey is set by a test that wants the handler to start again after each step.
	RestartKey struct{}
)

// Step is a call of a step's function. Attempt is 0 unless it has attempts of its own.
type Step struct {
	Name    string
	Attempt int32
}

// Attempt is a leased task whose handler is running. It is safe for concurrent use.
type Attempt interface {
	TaskID() string
	Kind() string
	// Journal reads all pages of the journal. It has an order if the server has api.JournalParallel.
	Journal() (*v1.Journal, error)
	// EndedAfter reads the steps with a higher order.
	EndedAfter(order int32) (*v1.Journal, error)
	// Require asks the server whether it has a feature, which what needs. Has goes by what is known.
	Require(feature, what string) error
	Has(feature string) bool
	// RequestRoom returns how many bytes a record can have.
	RequestRoom() int
	// Resume takes back a suspension, even after the lease.
	Resume(linger time.Duration)
	// Policy completes the attempts and the *switchyard.RetryPolicy of a step.
	Policy(maxAttempts int, retry any) (int32, *v1.RetryPolicy)
	// Warn writes to the worker's log.
	Warn(text string, args ...any)
	// WarnOnTask also keeps the warning with the task, with one attribute. It makes a request, and must quote no value.
	WarnOnTask(text, key, detail string)
	// CheckFields warns of the fields of a stored value that into does not have, or returns an error if the program wants that.
	CheckFields(what string, data []byte, into any) error
	// InHandler reports whether the caller is the goroutine that the worker has called the handler in.
	InHandler() bool
	// TimeLeft returns what is left of the attempt's timeout.
	TimeLeft() time.Duration
	// Record stores a step. It keeps trying for as long as the lease lasts.
	Record(*v1.RecordStepsRequest_Record) (*v1.RecordStepsResponse_Result, error)
	// Describe returns an error as the worker would report it.
	Describe(err error) (_ *v1.TaskError, notRetryable bool)
	// AddChildren passes a []switchyard.Task through the client's middleware to add, which returns the IDs if it knows them.
	AddChildren(ctx context.Context, queue string, tasks any, add func([]*v1.TaskSpec) ([]string, error)) error
	// KeyDigests returns the digests of children as they are stored. entries are those that the journal has for them, if any.
	KeyDigests(digests []string, entries []*v1.Step) []string
	// Over reports whether the attempt was cancelled or has timed out, and Stopping whether the worker is stopping.
	Over() bool
	Stopping() bool
	// Deferred reports whether the queue's limit has refused a call, and StepDeferred whether that may have been one of a step.
	Deferred() bool
	StepDeferred(name string) bool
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
	return Returned(s) || s.GetState() == v1.StepState_STEP_STATE_ABANDONED
}

// Returned reports whether an entry is a step with a value or a final error.
func Returned(s *v1.Step) bool {
	state := s.GetState()
	return s.GetType() != v1.StepType_STEP_TYPE_CHILD && (state == v1.StepState_STEP_STATE_COMPLETED || state == v1.StepState_STEP_STATE_FAILED)
}
