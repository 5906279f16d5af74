package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// encodeRetryTime is how long a worker tries to encode the outcome of work that is done.
	encodeRetryTime = time.Minute
	// unavailableDelay is how long a task waits instead of dying of a value that cannot be read.
	unavailableDelay = 10 * time.Second
	// missingValueTime is the age up to which a task also waits for a value that its store does not have.
	missingValueTime = 24 * time.Hour
)

// decodeJob decodes the payload and the checkpoint of a job.
func (w *Worker) decodeJob(ctx context.Context, job *Job) error {
	codecs := w.client.Codecs
	stored, isEnvelope := job.Envelope()
	if codecs == nil {
		if isEnvelope {
			w.log.Write(slog.LevelWarn, "envelope", "a payload was encoded by value codecs, but this worker has none", "id", job.ID(), "kind", job.Kind())
		}
		return nil
	}
	if stored.Tenant != "" {
		job.extras().tenant = stored.Tenant
	}
	ctx, cancel := job.readContext(ctx)
	defer cancel()
	err := job.DecodePayload(ctx)
	if err != nil && job.mournsWithoutPayload(err) {
		job.DropPayload()
		job.extras().payloadErr = taskerr.Unread{Err: err}
		err = nil
	}
	if err == nil && job.more != nil {
		job.more.checkpoint, err = codecs.Read(ctx, "the checkpoint", job.more.checkpoint, api.RoleCheckpoint)
	}
	if err != nil {
		return taskerr.Unread{Err: err}
	}
	return nil
}

// valueInfo describes a value of the job to the codecs.
func (j *Job) valueInfo(role api.ValueRole) api.ValueInfo {
	info := api.ValueInfo{
		Role: role, Namespace: j.source.worker.client.Namespace, Queue: j.Queue(),
		ID: j.ID(), Kind: j.Kind(), Key: j.Key(), FairnessKey: j.FairnessKey(), Headers: j.Headers(),
	}
	if j.more != nil {
		info.Tenant = j.more.tenant
	}
	return info
}

// mournsWithoutPayload reports whether the job is a failure handler whose payload, which is that of the failed task, is gone.
func (j *Job) mournsWithoutPayload(err error) bool {
	errorType, mourns := j.Mourns()
	return mourns && errors.Is(err, valuecodec.ErrMissing) && (errorType == api.ErrorValueUnavailable || j.old)
}

// PayloadErr returns why the job runs without its payload, if it does. It works on nil.
func (j *Job) PayloadErr() error {
	if j == nil || j.more == nil {
		return nil
	}
	return j.more.payloadErr
}

// readContext ends before the attempt does, so that a store that hangs is reported as such, and not as the handler's timeout.
func (j *Job) readContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if j.timeout == 0 || !j.hasCodecs() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, (j.timeout-time.Since(j.received))/4*3)
}

func (j *Job) hasCodecs() bool { return j.source.worker.client.Codecs != nil }

// postponeIfUnreadable keeps a missing key or the outage of a store from killing a task.
func (w *Worker) postponeIfUnreadable(job *Job, err error) error {
	_, unread := errors.AsType[taskerr.Unread](err)
	if !unread || !errors.Is(err, valuecodec.ErrUnavailable) || !job.LastAttempt() {
		return err
	}
	if job.old && errors.Is(err, valuecodec.ErrMissing) {
		return err
	}
	w.log.Write(slog.LevelWarn, "unavailable value", "cannot read a task's value; the task keeps its last attempt", "id", job.ID(), "kind", job.Kind(), "err", err)
	return taskerr.Snooze(unavailableDelay)
}

// encodeWithRetries is the valuecodec.EncodeFunc for what a handler has produced.
func (w *Worker) encodeWithRetries(ctx context.Context, v valuecodec.Value, info api.ValueInfo) (valuecodec.Value, error) {
	began := time.Now()
	pause := pace.Jittered(100*time.Millisecond, 5*time.Second)
	for {
		stored, err := w.client.Codecs.Encode(ctx, v, info)
		if err == nil || errors.Is(err, valuecodec.ErrInvalid) || time.Since(began) > encodeRetryTime {
			return stored, err
		}
		w.log.Write(slog.LevelWarn, "encode", "cannot encode a value; retrying", "err", err)
		if !pause.Sleep(ctx) {
			return stored, fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}
	}
}

// decodeSteps decodes entries of the journal in place. That happens as they arrive, and not as the handler gets them, so that a slow
// store cannot change their order.
func (r *recorder) decodeSteps(steps ...*v1.Step) error {
	codecs := r.worker.client.Codecs
	ctx, cancel := r.job.readContext(r.ctx)
	defer cancel()
	for _, s := range steps {
		role := valuecodec.RoleInJournal(s.GetType())
		if err := cmp.Or(codecs.DecodeProto(ctx, s.GetValue(), role), codecs.CheckChildDigest(s.GetDigest())); err != nil {
			return taskerr.Unread{Err: valuecodec.Failure("decode", "step "+strconv.Quote(s.GetName()), err)}
		}
		// An error that will never be decoded keeps its placeholder in every replay.
		if err := codecs.DecodeError(ctx, s.GetError()); err != nil && !errors.Is(err, valuecodec.ErrInvalid) {
			return taskerr.Unread{Err: valuecodec.Failure("decode", "the error of step "+strconv.Quote(s.GetName()), err)}
		}
	}
	return nil
}

// encodeRecord returns a record with its value or its error in the stored form. The run goes on using the original.
func (r *recorder) encodeRecord(record *v1.RecordStepsRequest_Record) (*v1.RecordStepsRequest_Record, error) {
	if record.Error != nil && r.worker.client.EncodesTexts {
		record = proto.CloneOf(record)
		record.Error = r.worker.storedError(r.job, record.Error)
	}
	value, present := valuecodec.FromProto(record.Value)
	if !present || !r.job.hasCodecs() {
		return record, nil
	}
	stored, err := r.worker.encodeWithRetries(r.ctx, value, r.job.valueInfo(valuecodec.RoleInJournal(record.Type)))
	if err != nil {
		return nil, valuecodec.Failure("encode", "step "+strconv.Quote(record.Name), err)
	}
	record = proto.CloneOf(record)
	record.Value = stored.Proto()
	return record, nil
}

func (r *recorder) KeyDigests(digests []string, entries []*v1.Step) []string {
	return r.worker.client.Codecs.KeyChildDigests(digests, entries)
}
