package switchyard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// encodeRetryTime is how long a worker tries to encode the outcome of work that is done.
	encodeRetryTime = time.Minute
	// unavailableDelay is how long a task waits instead of dying of a value that cannot be read.
	unavailableDelay = 10 * time.Second
)

// readError says that the worker could not read a job's own payload, checkpoint or journal, so the handler is not at fault.
type readError struct{ error }

func (e readError) Unwrap() error { return e.error }

// decodeJob decodes the payload and the checkpoint of a job.
func (w *Worker) decodeJob(ctx context.Context, job *Job) error {
	c := w.client
	if c.opts.codecs == nil {
		if job.lacksCodecs() {
			w.log.write(slog.LevelWarn, "envelope", "a payload was encoded by value codecs, but this worker has none", "id", job.ID, "kind", job.Kind)
		}
		return nil
	}
	ctx, cancel := job.readContext(ctx)
	defer cancel()
	payload := BytesValue(job.Payload) // An empty payload is still a value, which a codec may refuse.
	payload.Format = job.Format
	payload, err := c.decodeValue(ctx, "the payload", payload)
	if err != nil {
		return readError{err}
	}
	job.Payload = payload.Data
	job.Format = payload.Format
	if job.more != nil {
		job.more.checkpoint, err = c.decodeValue(ctx, "the checkpoint", job.more.checkpoint)
	}
	if err != nil {
		return readError{err}
	}
	return nil
}

// readContext ends before the attempt does, so that a store that hangs is reported as such, and not as the handler's timeout.
func (j *Job) readContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if j.Timeout == 0 || !j.hasCodecs() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, (j.Timeout-time.Since(j.received))/4*3)
}

func (j *Job) hasCodecs() bool { return j.source != nil && j.source.worker.client.opts.codecs != nil }

// lacksCodecs reports whether the payload is an envelope that nothing has opened.
func (j *Job) lacksCodecs() bool {
	_, isEnvelope := envelope.Parse(j.Payload)
	return isEnvelope && j.Format != FormatText && !j.hasCodecs()
}

var errNoCodecs = readError{codecError("decode", "the payload", errors.New("it was encoded by value codecs, but this worker has none"))}

// withoutValues describes an error of decoding a payload without quoting from it, since errors are stored readable.
func withoutValues(err error) error {
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s has a value that is not of the type %v", cmp.Or(mismatch.Field, "it"), mismatch.Type)
	}
	if errors.Is(err, errUnknownField) {
		return errUnknownField
	}
	return fmt.Errorf("%T; its text is left out because it may quote the payload", err)
}

// postponeIfUnreadable keeps a missing key or the outage of a store from killing a task.
func (w *Worker) postponeIfUnreadable(job *Job, err error) error {
	_, unread := errors.AsType[readError](err)
	if !unread || !errors.Is(err, ErrValueUnavailable) || !job.LastAttempt() {
		return err
	}
	w.log.write(slog.LevelWarn, "unavailable value", "cannot read a task's value; the task keeps its last attempt", "id", job.ID, "kind", job.Kind, "err", err)
	return Snooze(unavailableDelay)
}

// encodeWithRetries is the encodeFunc for what a handler has produced.
func (w *Worker) encodeWithRetries(ctx context.Context, v valuecodec.Value) (valuecodec.Value, error) {
	began := time.Now()
	pause := pace.Jittered(100*time.Millisecond, 5*time.Second)
	for {
		stored, err := w.client.opts.codecs.Encode(ctx, v)
		if err == nil || errors.Is(err, ErrInvalidEnvelope) || time.Since(began) > encodeRetryTime {
			return stored, err
		}
		w.log.write(slog.LevelWarn, "encode", "cannot encode a value; retrying", "err", err)
		if !pause.Sleep(ctx) {
			return stored, fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}
	}
}

// decodeSteps decodes entries of the journal in place. That happens as they arrive, and not as the handler gets them, so that a slow
// store cannot change their order.
func (r *recorder) decodeSteps(steps ...*v1.Step) error {
	codecs := r.worker.client.opts.codecs
	ctx, cancel := r.job.readContext(r.ctx)
	defer cancel()
	for _, s := range steps {
		if err := cmp.Or(codecs.DecodeProto(ctx, s.GetValue()), codecs.CheckChildDigest(s.GetDigest())); err != nil {
			return readError{codecError("decode", "step "+quote(s.GetName()), err)}
		}
	}
	return nil
}

// encodeRecord returns a record with its value in the stored form. The run goes on using the original.
func (r *recorder) encodeRecord(record *v1.RecordStepsRequest_Record) (*v1.RecordStepsRequest_Record, error) {
	value, present := valuecodec.FromProto(record.Value)
	if !present || !r.job.hasCodecs() {
		return record, nil
	}
	stored, err := r.worker.encodeWithRetries(r.ctx, value)
	if err != nil {
		return nil, codecError("encode", "step "+quote(record.Name), err)
	}
	record = proto.CloneOf(record)
	record.Value = stored.Proto()
	return record, nil
}

func (r *recorder) KeyDigests(digests []string, entries []*v1.Step) []string {
	return r.worker.client.opts.codecs.KeyChildDigests(digests, entries)
}
