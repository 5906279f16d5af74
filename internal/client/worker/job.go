package worker

import (
	"bytes"
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Job is a task that the worker has leased. Its exported methods are for switchyard.Job. For one that a test has made, they
// also work on the zero Job, and those that only read work on nil. Queue is the exception.
type Job struct {
	// View has the fields that handlers see.
	View
	// timeout is the limit of this attempt, or 0.
	timeout time.Duration

	// removed says that the job has left the worker's store out of turn, or is in it only as the follower of another.
	removed bool
	// These are as in LeasedTask.
	suspect, alone, afterIncomplete bool
	// old says that the task was added at least missingValueTime ago.
	old bool
	// unstarted is set by jobLease.MarkUnstarted.
	unstarted bool
	source    *source
	// slot is its place, from its start on.
	slot *slot
	more *jobExtras
	// request is set if the server has put the job into a batch.
	request *request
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

// jobExtras has what few jobs need.
type jobExtras struct {
	result, checkpoint valuecodec.Value
	after              []*v1.TaskRef
	// tenant is the one whose key encrypted the payload.
	tenant string
	// payloadErr says why a failure handler runs without its payload.
	payloadErr error
	// run is set for a turn of a batch handler, which waits for a slot like a job.
	run func()
	// batch is as in LeasedTask.
	batch int32
}

func (j *Job) extras() *jobExtras {
	if j.more == nil {
		j.more = new(jobExtras)
	}
	return j.more
}

// take fills a new job and its view.
func (j *Job) take(t *wire.LeasedTask) {
	j.Fill(*t)
	j.timeout = t.Timeout
	j.token = t.Token
	j.old = t.Age >= missingValueTime
	j.journal = t.Journal
	j.suspect = t.Suspect
	j.alone = t.Alone
	j.afterIncomplete = t.AfterIncomplete
	if checkpoint, present := valuecodec.FromProto(t.Checkpoint); present {
		if checkpoint.Data == nil {
			checkpoint.Data = []byte{} // An empty value is still a value.
		}
		j.extras().checkpoint = checkpoint
	}
	if t.After != nil {
		j.extras().after = t.After
	}
	if t.Batch != 0 {
		j.extras().batch = t.Batch
	}
}

// timeoutShare is the share of its timeout that a task may lose while it waits in the worker.
const timeoutShare = 10

// startBy returns when a job with a timeout has to start. The least time lets it reach a handler that is free.
func (j *Job) startBy() time.Time {
	return j.received.Add(max(j.timeout/timeoutShare, 20*time.Millisecond))
}

// leasedToTimeout reports whether the lease ends with the timeout, which is then what ends the attempt. The server has
// begun both a moment before the job was received.
func (j *Job) leasedToTimeout() bool {
	return j.timeout > 0 && j.received.Add(j.timeout).Sub(j.deadline) < 500*time.Millisecond
}

// losesTime reports whether the job has waited for too much of its timeout.
func (j *Job) losesTime(now time.Time) bool { return j.timeout > 0 && now.After(j.startBy()) }

// Queue returns the queue from which a worker has fetched the job.
func (j *Job) Queue() string { return j.source.queue }

// Restarted reports whether a step of the running job has made its attempts count anew.
func (j *Job) Restarted() bool {
	if j == nil || j.slot == nil {
		return false
	}
	r := j.slot.recorder.Load()
	return r != nil && r.job == j && r.restarted.Load()
}

// After returns the tasks that the job has waited for. incomplete says that there were others.
func (j *Job) After() (refs []*v1.TaskRef, incomplete bool) {
	if j == nil {
		return nil, false
	}
	if j.more != nil {
		refs = j.more.after
	}
	return refs, j.afterIncomplete
}

// Result returns what SetResult has set.
func (j *Job) Result() valuecodec.Value {
	if j == nil || j.more == nil {
		return valuecodec.Value{}
	}
	return j.more.result
}

// SetResult sets the result, which it keeps without a copy.
func (j *Job) SetResult(result valuecodec.Value) { j.extras().result = result }

// SetProgress has a report sent with the next ones, if the job is running. It works on nil.
func (j *Job) SetProgress(fraction float64, text string) {
	if j != nil && j.slot != nil {
		j.slot.setProgress(j, fraction, text)
	}
}

// Checkpoint returns the last checkpoint of this or an earlier attempt.
func (j *Job) Checkpoint() valuecodec.Value {
	if j == nil || j.more == nil {
		return valuecodec.Value{}
	}
	return j.more.checkpoint
}

// SetCheckpoint stores a checkpoint, which must not be the zero Value.
func (j *Job) SetCheckpoint(ctx context.Context, checkpoint valuecodec.Value) error {
	if j.source != nil {
		if err := j.source.storeCheckpoint(ctx, j, checkpoint); err != nil {
			return err
		}
	}
	checkpoint.Data = bytes.Clone(checkpoint.Data)
	j.extras().checkpoint = checkpoint
	return nil
}

func (s *source) storeCheckpoint(ctx context.Context, job *Job, checkpoint valuecodec.Value) error {
	c := s.worker.client
	if !c.Facts(ctx).MayHave(rpc.FeatureProgress) {
		if err := c.Require(ctx, rpc.FeatureProgress, "checkpoints"); err != nil {
			return err
		}
	}
	checkpoint, err := c.Codecs.Write(ctx, "the checkpoint", checkpoint, job.valueInfo(api.RoleCheckpoint), s.worker.encodeWithRetries)
	if err != nil {
		return err
	}
	request := &v1.ReportProgressRequest{Namespace: c.Namespace, Queue: s.queue,
		Reports: []*v1.ReportProgressRequest_Report{{LeaseToken: job.token, Checkpoint: checkpoint.Proto()}}}
	send := func(ctx context.Context) error {
		if size := len(checkpoint.Data); size > c.RequestRoom(c.PeekFacts()) {
			return reason.New(reason.Code(reason.CheckpointTooLarge), reason.CheckpointTooLarge, nil, "the checkpoint has %d bytes, more than fit into a request; "+envelope.OffloadAdvice, size)
		}
		response, err := c.Tasks.ReportProgress(ctx, request)
		if err != nil {
			return err
		}
		if len(response.GetResults()) != 1 {
			return wire.ErrResultCount
		}
		return reason.FromItem(response.Results[0].GetError())
	}
	return c.DoUrgently(ctx, "store a checkpoint of task", job.ID(), func(try context.Context, _ bool) error {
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
