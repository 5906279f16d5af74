package switchyard

import (
	"context"
	"errors"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/client/worker"
)

// This file connects package internal/client/worker with the public types.

// forWorker converts options that have their defaults.
func (o *WorkerOptions) forWorker(handler Handler) worker.Options {
	out := worker.Options{
		Concurrency: o.Concurrency, Polls: o.Polls, Prefetch: o.Prefetch, MaxUnacknowledged: o.MaxUnacknowledged, TasksPerKey: o.TasksPerKey,
		LeaseTime: o.LeaseTime, PollWait: o.PollWait, StopTimeout: o.StopTimeout, CancelTimeout: o.CancelTimeout, FlushTimeout: o.FlushTimeout,
		Identity: o.Identity, Version: o.Version, Sticky: o.Sticky, Logger: o.Logger,
		AcceptExpired: o.AcceptExpired, StrictOrder: o.StrictOrder, TaskLogs: o.TaskLogs, EnforceConcurrency: o.EnforceConcurrency,
		IgnoreDroppedFields: o.DroppedFields == IgnoreDroppedFields, FailOnDroppedFields: o.DroppedFields == FailOnDroppedFields,
	}
	if mux, _ := handler.(*Mux); mux != nil && len(o.Kinds) == 0 {
		out.Kinds = mux.namedKinds
		out.OnlyKinds = !o.AllKinds
	} else {
		kinds := nameable(slices.Clone(o.Kinds))
		out.Kinds = func() []string { return kinds }
		out.OnlyKinds = o.OnlyKinds
	}
	if o.OnError != nil {
		out.OnError = func(op string, v worker.View, err error) {
			o.OnError(TaskError{Op: op, Job: v.(jobView).job, Err: err})
		}
	}
	if o.OnCancel != nil {
		out.OnCancel = func(v worker.View) { o.OnCancel(v.(jobView).job) }
	}
	if o.OnFailure != nil {
		out.OnFailure = func(v worker.View, err error) { o.OnFailure(v.(jobView).job, err) }
	}
	return out
}

// program implements worker.Program.
type program struct{ *Worker }

func (p program) NewViews(queue string, leased []worker.Job) {
	jobs := make([]Job, len(leased))
	for i := range jobs {
		job := &jobs[i]
		job.Queue = queue
		job.leased = &leased[i]
		job.worker = p.Worker
		leased[i].View = jobView{job}
	}
}

func (program) PanicError(value any) error { return newPanicError(value) }

func (program) AsPanic(err error) (value any, stack string, ok bool) {
	if panicked, ok := errors.AsType[*PanicError](err); ok {
		return panicked.Value, panicked.Stack, true
	}
	return nil, "", false
}

func (program) Failure(failureType, message string) error {
	return &Failure{Type: failureType, Message: message}
}

func (program) Describe(err error) *v1.FailTasksRequest_Failure { return failureReport(err) }

func (program) RetryPolicy(policy any) *v1.RetryPolicy { return policy.(*RetryPolicy).proto() }

func (p program) AddChildren(ctx context.Context, queue string, tasks any, encode valuecodec.EncodeFunc, add func([]*v1.TaskSpec) ([]string, error)) error {
	_, err := p.client.wrapAdd(func(ctx context.Context, _ string, tasks []Task) (_ []AddResult, err error) {
		tasks, err = p.client.encodeTasks(ctx, queue, tasks, encode)
		if err != nil {
			return nil, err
		}
		specs, results := make([]*v1.TaskSpec, len(tasks)), make([]AddResult, len(tasks))
		for i := range tasks {
			if err := p.client.requireCost(ctx, tasks[i].Cost); err != nil {
				return nil, err
			}
			if specs[i], err = tasks[i].spec(tasks[i].ID); err != nil {
				return nil, err
			}
		}
		ids, err := add(specs)
		for i, id := range ids {
			results[i].ID = id
		}
		return results, err
	})(ctx, queue, tasks.([]Task))
	return err
}

// jobView implements worker.View. With only one pointer, it fits into an interface without an allocation.
type jobView struct{ job *Job }

func (v jobView) Fill(t wire.LeasedTask) {
	j := v.job
	j.ID = t.ID
	j.Kind = t.Kind
	j.Payload = t.Payload
	j.Format = Format(t.Format)
	j.Headers = t.Headers
	j.Attempt = t.Attempt
	j.MaxAttempts = t.MaxAttempts
	j.AddedAt = t.AddedAt
	j.LastError = t.LastError
	j.Priority = t.Priority
	j.FairnessKey = t.FairnessKey
	j.Key = t.Key
	j.Sequence = t.Sequence
	j.Timeout = t.Timeout
}

func (v jobView) ID() string          { return v.job.ID }
func (v jobView) Kind() string        { return v.job.Kind }
func (v jobView) Key() string         { return v.job.Key }
func (v jobView) FairnessKey() string { return v.job.FairnessKey }
func (v jobView) LastError() string   { return v.job.LastError }
func (v jobView) Attempt() int        { return v.job.Attempt }
func (v jobView) MaxAttempts() int    { return v.job.MaxAttempts }
func (v jobView) LastAttempt() bool   { return v.job.LastAttempt() }
func (v jobView) Restart()            { v.job.Attempt = 1 }

func (v jobView) Headers() map[string]string { return v.job.Headers }

func (v jobView) Envelope() (envelope.Envelope, bool) {
	if v.job.Format == FormatText {
		return envelope.Envelope{}, false
	}
	return envelope.Parse(v.job.Payload)
}

func (v jobView) DecodePayload(ctx context.Context) error {
	j := v.job
	payload := BytesValue(j.Payload) // An empty payload is still a value, which a codec may refuse.
	payload.Format = j.Format
	payload, err := j.worker.client.decodeValue(ctx, "the payload", payload, api.RolePayload)
	if err == nil {
		j.Payload = payload.Data
		j.Format = payload.Format
	}
	return err
}

func (v jobView) Mourns() (errorType string, ok bool) {
	failed, err := v.job.Failed()
	return failed.Failure.Type, err == nil
}

func (v jobView) DropPayload() {
	v.job.Payload = nil
	v.job.Format = FormatBytes
}

func (v jobView) Handle(ctx context.Context) error {
	return v.job.worker.handler.HandleTask(ctx, v.job)
}
