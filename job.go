package switchyard

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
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
	// These are as in LeasedTask.
	suspect, alone, afterIncomplete bool
	// unstarted is set by jobLease.MarkUnstarted.
	unstarted bool
	source    *source
	// origin is the job itself, and slot its place, from its start on.
	origin *Job
	slot   *slot
	more   *jobExtras
	// journal is the page that came with the poll, or nil.
	journal *v1.Journal
	// suspended is set once a handler with steps has ended with a release. The slot's mutex guards it.
	suspended *recorder
	// received is when its poll returned, which stands for the start of its lease.
	received time.Time
	// next is the following job of its group, until the group starts.
	next  *Job
	token []byte
	// lease is how long the lease lasts each time, deadline when it ends by this
	// process's clock. After the start deadline belongs to the slot.
	lease    time.Duration
	deadline time.Time
}

// LastAttempt reports whether the task becomes dead if this attempt fails.
func (j *Job) LastAttempt() bool {
	if s := j.own().slot; s != nil {
		// Attempts count from the last step that has succeeded.
		if r := s.recorder.Load(); r != nil && r.job == j.own() && r.restarted.Load() {
			return j.MaxAttempts == 1
		}
	}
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

// jobExtras has what few jobs need.
type jobExtras struct {
	result, checkpoint Value
	after              []TaskRef
	// run is set for a turn of a batch handler, which waits for a slot like a job.
	run func()
}

// own returns the job that the worker knows, because middleware may pass on a copy.
func (j *Job) own() *Job {
	if j.origin != nil {
		return j.origin
	}
	return j
}

func (j *Job) extras() *jobExtras {
	if j = j.own(); j.more == nil {
		j.more = new(jobExtras)
	}
	return j.more
}

// SetResult sets what Client.Await returns if the handler succeeds. It copies
// the value, and replaces an earlier one. See also HandleResult.
//
// The result is stored in the same write as the completion. One that is not
// valid in its format or above the server's limit, by default 1 MiB, makes the
// task dead. With a server that cannot store results, the task is just completed.
func (j *Job) SetResult(result Value) { j.extras().result = result.clone() }

// SetResultJSON is like SetResult, and encodes v as JSON. Its error makes the
// task dead if the handler returns it.
func (j *Job) SetResultJSON(v any) error {
	result, err := JSONValue(v)
	if err != nil {
		return invalidResult(v, err)
	}
	j.extras().result = result
	return nil
}

// Result returns what SetResult has set, for middleware and tests.
func (j *Job) Result() Value {
	if more := j.own().more; more != nil {
		return more.result
	}
	return Value{}
}

// SetProgress says how far the handler has come, for Client.Get, OnProgress and
// the console. The fraction is 0 to 1, or UnknownFraction. A text of more than
// 256 bytes loses its middle.
//
// It never waits, and can be called often and from any goroutine: the worker
// sends the latest report a few times per second. Progress is not durable, and
// ends with the attempt.
func (j *Job) SetProgress(fraction float64, text string) {
	if j = j.own(); j.slot != nil {
		j.slot.setProgress(j, fraction, text)
	}
}

// Checkpoint returns the last checkpoint of this or an earlier attempt, or the
// zero Value.
func (j *Job) Checkpoint() Value {
	if more := j.own().more; more != nil {
		return more.checkpoint
	}
	return Value{}
}

// SetCheckpoint stores a value from which later attempts can go on. It is
// durable when the call returns. By default it can have up to 64 KiB; above
// that, the error is ErrCheckpointTooLarge. Calls for one job must not overlap.
func (j *Job) SetCheckpoint(ctx context.Context, checkpoint Value) error {
	if checkpoint.IsZero() {
		return errors.New("switchyard: the checkpoint is the zero Value")
	}
	if j = j.own(); j.source != nil { // A test may have made the job.
		if err := j.source.storeCheckpoint(ctx, j, checkpoint); err != nil {
			return err
		}
	}
	j.extras().checkpoint = checkpoint.clone()
	return nil
}

func (s *source) storeCheckpoint(ctx context.Context, job *Job, checkpoint Value) error {
	c := s.worker.client
	if !c.facts(ctx).has(featureProgress) {
		if err := c.require(ctx, featureProgress, "checkpoints"); err != nil {
			return err
		}
	}
	checkpoint, err := c.encodeValue(ctx, "the checkpoint", checkpoint, s.worker.encodeWithRetries)
	if err != nil {
		return err
	}
	request := &v1.ReportProgressRequest{Namespace: c.opts.namespace, Queue: s.queue,
		Reports: []*v1.ReportProgressRequest_Report{{LeaseToken: job.token, Checkpoint: checkpoint.proto()}}}
	send := func(ctx context.Context) error {
		if size := len(checkpoint.Data); size > c.requestRoom(c.peekFacts()) {
			return reason.New(reason.Code(reason.CheckpointTooLarge), reason.CheckpointTooLarge, nil, "the checkpoint has %d bytes, more than fit into a request; "+envelope.OffloadAdvice, size)
		}
		response, err := c.tasks.ReportProgress(ctx, request)
		if err != nil {
			return err
		}
		if len(response.GetResults()) != 1 {
			return errResultCount
		}
		return reason.FromItem(response.Results[0].GetError())
	}
	return c.do(ctx, "store a checkpoint of task", job.ID, func(try context.Context, _ bool) error {
		err := send(try)
		if !errclass.FullDisk(err) {
			return err
		}
		if r := job.recorder(); r != nil {
			return r.awaitSpace(ctx, err, send)
		}
		return err
	})
}

// After returns the tasks that this one has waited for; see Task.After.
func (j *Job) After() []TaskRef {
	var refs []TaskRef
	if more := j.own().more; more != nil {
		refs = slices.Clone(more.after)
	}
	for i := range refs {
		if refs[i].Queue == "" {
			refs[i].Queue = j.own().Queue
		}
	}
	return refs
}

// ErrParentsUnknown is the error of Job.Parents for a task that has waited for others, but has no list of them.
var ErrParentsUnknown = errors.New("switchyard: the task has no list of its parents, because it ends a batch or has moved to another queue")

// Parents returns the outcomes of the tasks of After, as Client.AwaitAll does.
// Their results are kept until this task has ended. See also ParentResults.
func (j *Job) Parents(ctx context.Context) ([]Outcome, error) {
	refs := j.After()
	if len(refs) == 0 && j.afterIncomplete {
		return nil, NotRetryable(ErrParentsUnknown)
	} else if len(refs) == 0 {
		return nil, nil
	}
	return j.own().source.worker.client.AwaitAll(ctx, refs)
}
