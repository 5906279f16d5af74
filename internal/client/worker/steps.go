package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/tasklog"
	"github.com/switchyard-dev/switchyard/internal/client/taskstream"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// jobContext is the parent of a handler's context. It leads to the job without costing an allocation.
type jobContext Job

func (j *jobContext) Deadline() (time.Time, bool) { return time.Time{}, false }
func (j *jobContext) Done() <-chan struct{}       { return j.source.worker.jobsCtx.Done() }
func (j *jobContext) Err() error                  { return j.source.worker.jobsCtx.Err() }

func (j *jobContext) Value(key any) any {
	switch key.(type) {
	case slotKey:
		if !j.slot.inGroup {
			return j.slot
		}
	case attempt.LeaseKey:
		return (*jobLease)(j)
	case attempt.Key:
		if r := (*Job)(j).recorder(); r != nil {
			return r
		}
		if r := (*Job)(j).suspendedRecorder(); r != nil {
			return r
		}
	}
	return j.source.worker.jobsCtx.Value(key)
}

// recorder has the steps, the log and the streams of an attempt. It is an attempt.Attempt.
type recorder struct {
	*source
	job     *Job
	ctx     context.Context // of the handler
	log     tasklog.Buffer
	streams taskstream.Buffer
	disk    diskWait
	// replaying says that the handler has yet to pass the steps of its journal, and restarted that its attempts count anew.
	replaying, restarted atomic.Bool

	mu  sync.Mutex
	run attempt.Run
	// warned has the texts of WarnOnTask.
	warned map[string]bool
	// deferred is nil unless the limit has refused a call. It has the names of the steps that were refused, and "" for the handler.
	deferred map[string]bool
}

// recorder returns nil unless the job is running in a worker.
func (j *Job) recorder() *recorder {
	s := j.slot
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.job != j {
		return nil
	}
	if s.recorder.Load() == nil {
		r := &recorder{source: j.source, job: j, ctx: s.ctx}
		r.log.Send = r.sendLog
		r.streams.Send = r.sendStream
		r.replaying.Store(j.journal.GetNextPageToken() != "" || slices.ContainsFunc(j.journal.GetSteps(), attempt.Finished))
		s.recorder.Store(r)
	}
	return s.recorder.Load()
}

// suspendedRecorder lets a goroutine that has outlasted its handler reach the run, which may have to be resumed.
func (j *Job) suspendedRecorder() *recorder {
	if j.slot == nil {
		return nil
	}
	j.slot.mu.Lock()
	defer j.slot.mu.Unlock()
	return j.suspended
}

// end returns the outcome of a handler that has returned err, once its steps, lines and streams are stored.
func (r *recorder) end(err error) error {
	err = r.releaseIfDeferred(err)
	run := r.Run(func() attempt.Run { return nil })
	if run != nil {
		err = run.End(err)
	}
	err = cmp.Or(err, r.streams.Close())
	r.log.Close()
	s := r.job.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, taskerr.ErrRelease) && run != nil {
		r.job.suspended = r
	}
	if r.restarted.Load() && s.lost == nil { // Otherwise others may be reading the job.
		r.job.Restart()
	}
	return err
}

func (r *recorder) Run(first func() attempt.Run) attempt.Run {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.run == nil {
		r.run = first()
	}
	return r.run
}

func (r *recorder) TaskID() string { return r.job.ID() }
func (r *recorder) Kind() string   { return r.job.Kind() }
func (r *recorder) CaughtUp()      { r.replaying.Store(false) }

// Stopping is also true after a wait for disk space has used up some of the timeout. The next step gets a new one with a new lease.
func (r *recorder) Stopping() bool {
	return r.worker.jobs.stopped() || (r.job.timeout > 0 && r.disk.happened())
}

func (r *recorder) Over() bool {
	return r.ctx.Err() != nil || (r.job.timeout > 0 && time.Since(r.job.received) >= r.job.timeout)
}

// call makes a call of StepService, and repeats it until ctx ends. itemError looks into the response.
func (r *recorder) call(ctx context.Context, method string, request, response proto.Message, itemError func() error) (err error) {
	c := r.worker.client
	results := &r.worker.results
	if !c.PeekFacts().MayHave(rpc.FeatureSteps) {
		if err := c.Require(ctx, rpc.FeatureSteps, "steps and logs"); err != nil {
			return err
		}
	}
	tries := c.UrgentAttempts("record")
	defer func() { tries.End(err) }()
	for {
		// What a step has done is worth one try even after the handler was told to stop.
		try := link.WithDeadline(results.ctx, time.Now().Add(c.Timeout))
		err = c.Invoke(try, r.route, method, request, response)
		try.Release()
		if err == nil {
			err = itemError()
		}
		if err == nil || !results.again(err) || errclass.FullDisk(err) {
			return err
		}
		if !tries.Again(ctx, err) {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
}

// onlyItem returns the error of the one result that a response must have.
func onlyItem[R interface{ GetError() *v1.ItemError }](results []R) error {
	if len(results) != 1 {
		return wire.ErrResultCount
	}
	return reason.FromItem(results[0].GetError())
}

// readPages adds the pages that a request leads to.
func (r *recorder) readPages(all *v1.Journal, request *v1.ReadJournalRequest) error {
	request.Namespace = r.worker.client.Namespace
	request.Queue = r.queue
	request.LeaseToken = r.job.token
	for {
		response := &v1.ReadJournalResponse{}
		if err := r.call(r.ctx, v1.StepService_ReadJournal_FullMethodName, request, response, func() error { return nil }); err != nil {
			return err
		}
		page := response.GetJournal()
		if request.PageToken == "" {
			all.Order = new(page.GetOrder())
		}
		all.Steps = append(all.Steps, page.GetSteps()...)
		request.PageToken = page.GetNextPageToken()
		if request.PageToken == "" {
			return nil
		}
	}
}

func (r *recorder) EndedAfter(order int32) (*v1.Journal, error) {
	ended := &v1.Journal{}
	if err := r.readPages(ended, &v1.ReadJournalRequest{After: &order}); err != nil {
		return nil, err
	}
	if err := r.decodeSteps(ended.Steps...); err != nil {
		return nil, err
	}
	return ended, nil
}

func (r *recorder) Require(feature, what string) error {
	return r.worker.client.Require(r.ctx, feature, what)
}

func (r *recorder) Has(feature string) bool { return r.worker.client.PeekFacts().Has(feature) }

func (r *recorder) RequestRoom() int { return r.worker.client.RequestRoom(r.worker.client.PeekFacts()) }

func (r *recorder) Resume(linger time.Duration) {
	request := &v1.ResumeTaskRequest{Namespace: r.worker.client.Namespace, Queue: r.queue, LeaseToken: r.job.token, Linger: durationpb.New(linger)}
	err := r.worker.client.DoUrgently(context.WithoutCancel(r.ctx), "resume task", r.job.ID(), func(ctx context.Context, _ bool) error {
		return r.worker.client.Hot.Invoke(ctx, v1.StepService_ResumeTask_FullMethodName, request, &v1.ResumeTaskResponse{})
	})
	if err != nil {
		r.Warn("cannot resume a task that was suspended while one of its goroutines was busy", "err", err)
	}
}

func (r *recorder) Warn(text string, args ...any) {
	r.worker.log.Write(slog.LevelWarn, text, text, append([]any{"id", r.job.ID(), "kind", r.job.Kind()}, args...)...)
}

func (r *recorder) Policy(maxAttempts int, retry any) (int32, *v1.RetryPolicy) {
	return int32(min(cmp.Or(maxAttempts, r.job.MaxAttempts()), math.MaxInt32)), r.worker.program.RetryPolicy(retry)
}

func (r *recorder) TimeLeft() time.Duration {
	return cmp.Or(r.job.timeout, math.MaxInt64) - time.Since(r.job.received)
}

func (r *recorder) InHandler() bool {
	handle := reflect.ValueOf((*Worker).handle).Pointer()
	var callers [128]uintptr
	for _, pc := range slices.Backward(callers[:runtime.Callers(2, callers[:])]) {
		if f := runtime.FuncForPC(pc - 1); f != nil && f.Entry() == handle {
			return true
		}
	}
	return false
}

func (r *recorder) Journal() (*v1.Journal, error) {
	first := cmp.Or(r.job.journal, &v1.Journal{})
	all := &v1.Journal{Steps: slices.Clip(first.Steps), Epoch: first.Epoch, Order: first.Order, Linger: first.Linger}
	if first.NextPageToken != "" {
		if err := r.readPages(all, &v1.ReadJournalRequest{PageToken: first.NextPageToken}); err != nil {
			return nil, err
		}
	}
	// A step that could never be recorded must not run.
	if err := r.worker.client.Require(r.ctx, rpc.FeatureSteps, "steps"); err != nil {
		return all, err
	}
	if all.Order == nil && r.worker.client.PeekFacts().Has(rpc.FeatureParallelWaits) {
		all.Order = new(int32(0))
	}
	if r.worker.opts.Sticky != "" {
		return all, reason.New(codes.InvalidArgument, reason.InvalidStep, nil, "a task in a sticky queue cannot have steps")
	}
	return all, r.decodeSteps(all.Steps...)
}

func (r *recorder) Record(record *v1.RecordStepsRequest_Record) (*v1.RecordStepsResponse_Result, error) {
	c := r.worker.client
	// A step that is recorded does not write again.
	if err := r.streams.Flush(context.Background()); err != nil {
		return nil, err
	}
	record, err := r.encodeRecord(record)
	if err != nil {
		return nil, err
	}
	if size := proto.Size(record); size > r.RequestRoom() {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidStep, nil, "step %q: it has %d bytes, more than fit into a request; "+envelope.OffloadAdvice, record.Name, size)
	}
	record.LeaseToken = r.job.token
	request := &v1.RecordStepsRequest{Namespace: c.Namespace, Queue: r.queue, Records: []*v1.RecordStepsRequest_Record{record}}
	response := &v1.RecordStepsResponse{}
	send := func(ctx context.Context) error {
		return r.call(ctx, v1.StepService_RecordSteps_FullMethodName, request, response, func() error { return onlyItem(response.Results) })
	}
	err = send(r.ctx)
	if errclass.FullDisk(err) {
		err = r.awaitSpace(r.ctx, err, send)
	}
	if err != nil {
		return nil, err
	}
	if response.Results[0].GetAttempt() == 1 {
		r.restarted.Store(true)
	}
	if warning := response.Results[0].GetWarning(); warning != "" {
		r.Warn("the server has a warning about a task's journal", "warning", warning)
	}
	return response.Results[0], r.decodeSteps(response.Results[0].GetStep())
}

func (r *recorder) Describe(err error) (*v1.TaskError, bool) {
	f := r.worker.program.Describe(err)
	return cmp.Or(f.ErrorParts, &v1.TaskError{Message: f.Error}), f.NotRetryable
}

func (r *recorder) AddChildren(ctx context.Context, queue string, tasks any, add func([]*v1.TaskSpec) ([]string, error)) error {
	// The codecs go on for as long as the attempt does.
	encode := func(_ context.Context, v valuecodec.Value, child api.ValueInfo) (valuecodec.Value, error) {
		child.Parent = new(r.job.valueInfo(api.RolePayload))
		return r.worker.encodeWithRetries(r.ctx, v, child)
	}
	return r.worker.program.AddChildren(ctx, cmp.Or(queue, r.queue), tasks, encode, add)
}

func (r *recorder) sendLog(ctx context.Context, batch *v1.AppendLogsRequest_Batch) error {
	batch.LeaseToken = r.job.token
	request := &v1.AppendLogsRequest{Namespace: r.worker.client.Namespace, Queue: r.queue, Batches: []*v1.AppendLogsRequest_Batch{batch}}
	response := &v1.AppendLogsResponse{}
	err := r.call(ctx, v1.StepService_AppendLogs_FullMethodName, request, response, func() error { return onlyItem(response.Results) })
	if err != nil && !reason.LeaseOver.Has(reason.Of(err)) {
		r.worker.log.Write(slog.LevelWarn, "task log", "cannot store lines of a task's log", "id", r.job.ID(), "err", err)
	}
	return err
}
