package switchyard

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/worker"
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

	// Copies, such as those that middleware passes on, share these. Both are nil if a test has made the job.
	leased *worker.Job
	worker *Worker
	// made has the result and the checkpoint of such a job. Setting leased would race with the goroutines that read it.
	made *worker.Job
}

// LastAttempt reports whether the task becomes dead if this attempt fails.
func (j *Job) LastAttempt() bool {
	// Attempts count from the last step that has succeeded.
	if j.leased.Restarted() {
		return j.MaxAttempts == 1
	}
	return j.MaxAttempts != UnlimitedAttempts && j.Attempt >= j.MaxAttempts
}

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

// values returns where the job keeps its result and its checkpoint, which may be nil.
func (j *Job) values() *worker.Job { return cmp.Or(j.leased, j.made) }

// writable is like values, but never returns nil.
func (j *Job) writable() *worker.Job {
	if j.values() == nil {
		j.made = new(worker.Job)
	}
	return j.values()
}

// SetResult sets what Client.Await returns if the handler succeeds. It copies
// the value, and replaces an earlier one. See also HandleResult.
//
// The result is stored in the same write as the completion. One that is not
// valid in its format or above the server's limit, by default 1 MiB, makes the
// task dead. With a server that cannot store results, the task is just completed.
func (j *Job) SetResult(result Value) { j.writable().SetResult(result.clone().forCodecs()) }

// SetResultJSON is like SetResult, and encodes v as JSON. Its error makes the
// task dead if the handler returns it.
func (j *Job) SetResultJSON(v any) error {
	result, err := JSONValue(v)
	if err != nil {
		return invalidResult(v, err)
	}
	j.writable().SetResult(result.forCodecs())
	return nil
}

// Result returns what SetResult has set, for middleware and tests.
func (j *Job) Result() Value { return fromCodecs(j.values().Result()) }

// SetProgress says how far the handler has come, for Client.Get, OnProgress and
// the console. The fraction is 0 to 1, or UnknownFraction. A text of more than
// 256 bytes loses its middle.
//
// It never waits, and can be called often and from any goroutine: the worker
// sends the latest report a few times per second. Progress is not durable, and
// ends with the attempt.
func (j *Job) SetProgress(fraction float64, text string) { j.leased.SetProgress(fraction, text) }

// Checkpoint returns the last checkpoint of this or an earlier attempt, or the
// zero Value.
func (j *Job) Checkpoint() Value { return fromCodecs(j.values().Checkpoint()) }

// SetCheckpoint stores a value from which later attempts can go on. It is
// durable when the call returns. By default it can have up to 64 KiB; above
// that, the error is ErrCheckpointTooLarge. Calls for one job must not overlap.
func (j *Job) SetCheckpoint(ctx context.Context, checkpoint Value) error {
	if checkpoint.IsZero() {
		return errors.New("switchyard: the checkpoint is the zero Value")
	}
	return j.writable().SetCheckpoint(ctx, checkpoint.forCodecs())
}

// After returns the tasks that this one has waited for; see Task.After.
func (j *Job) After() []TaskRef {
	var refs []TaskRef
	after, _ := j.leased.After()
	for _, ref := range after {
		refs = append(refs, TaskRef{ID: ref.GetId(), Queue: cmp.Or(ref.GetQueue(), j.leased.Queue()), Key: ref.GetKey()})
	}
	return refs
}

// ErrParentsUnknown is the error of Job.Parents for a task that has waited for others, but has no list of them.
var ErrParentsUnknown = errors.New("switchyard: the task has no list of its parents, because it ends a batch or has moved to another queue")

// Parents returns the outcomes of the tasks of After, as Client.AwaitAll does.
// Their results are kept until this task has ended. See also ParentResults.
func (j *Job) Parents(ctx context.Context) ([]Outcome, error) {
	refs := j.After()
	if _, incomplete := j.leased.After(); len(refs) == 0 && incomplete {
		return nil, NotRetryable(ErrParentsUnknown)
	} else if len(refs) == 0 {
		return nil, nil
	}
	outcomes, err := j.worker.client.AwaitAll(ctx, refs)
	// The handler has started, and a task with one attempt may be one that must not start twice.
	if errors.Is(err, ErrValueUnavailable) && j.MaxAttempts != 1 {
		err = taskerr.Unread{Err: err}
	}
	return outcomes, err
}
