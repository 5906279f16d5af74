package switchyard

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// A ValueCodec changes values on their way to the server and back: payloads,
// results, checkpoints, and the values of steps, signals, messages and streams.
// Package values has codecs that encrypt and offload. A codec must be safe for concurrent
// use, and must not change its input.
//
// A codec can have two more methods. If Required() bool returns true, values
// that it has not encoded are refused. Digests(data []byte) []string is for a
// codec whose output is random; see docs/reference/envelopes.md.
type ValueCodec interface {
	// Name is stored with each value. It has 1 to 64 letters, digits, dots,
	// hyphens and underscores.
	Name() string
	// Encode returns nil to leave the data as it is.
	Encode(ctx context.Context, data []byte) ([]byte, error)
	// Decode reverses Encode. Errors of both are retried, unless they wrap
	// ErrInvalidEnvelope.
	Decode(ctx context.Context, data []byte) ([]byte, error)
}

// A TaskValueCodec is a codec that learns which task a value belongs to, for
// example to choose a key. A value can be read in other places, as a child's result
// is by its parent, so Decode must find all that it needs in the data.
//
// To send a signal or a message, the client then looks up the task, which takes the
// rights "read" and "payloads".
type TaskValueCodec interface {
	ValueCodec
	// EncodeFor is called instead of Encode.
	EncodeFor(ctx context.Context, data []byte, info ValueInfo) ([]byte, error)
}

// ValueInfo says which task a value belongs to, and what it is to that task.
type ValueInfo = api.ValueInfo

// The errors of value codecs, for comparisons with errors.Is.
var (
	// ErrValueUnavailable means that a codec, a key or a store is missing or has failed.
	ErrValueUnavailable = valuecodec.ErrUnavailable
	// ErrInvalidEnvelope means that a value is damaged, forged or refused. It makes a task dead.
	ErrInvalidEnvelope = valuecodec.ErrInvalid
	// ErrKeyDestroyed means that the key of a value is gone for good. It makes a task
	// dead, and also matches ErrInvalidEnvelope.
	ErrKeyDestroyed = valuecodec.ErrDestroyed
)

// WithValueCodecs passes all stored values through codecs, in this order. Plain
// values can still be read, so give the codecs to workers first. Calls and the
// generated clients do not use them.
func WithValueCodecs(codecs ...ValueCodec) DialOption {
	return func(o *dialOptions) {
		for _, codec := range codecs {
			o.codecs = append(o.codecs, codec)
		}
	}
}

// WithEncodedLogsAndErrors makes the client's workers pass the lines of task logs,
// and the messages, stacks and details of errors, through the value codecs. Only
// the type of an error stays readable, also in the worker's log and in traces.
// Readers need only the codecs.
func WithEncodedLogsAndErrors() DialOption {
	return func(o *dialOptions) { o.encodesTexts = true }
}

// EncodesLogsAndErrors reports whether the job's client has WithEncodedLogsAndErrors.
// Middleware should then print only the type of an error.
func (j *Job) EncodesLogsAndErrors() bool {
	return j.worker != nil && j.worker.client.opts.encodesTexts
}

// printable returns an error of the job's handler as a log may have it.
func (j *Job) printable(err error) error {
	if !j.EncodesLogsAndErrors() {
		return err
	}
	return &Failure{Type: FailureOf(err).Type, Message: envelope.Placeholder}
}

// DecodeValue passes a stored value through the client's codecs. Only what comes
// from the generated clients needs that.
func (c *Client) DecodeValue(ctx context.Context, stored Value) (Value, error) {
	return c.decodeValue(ctx, "a value", stored, valuecodec.AnyRole)
}

func (v Value) forCodecs() valuecodec.Value {
	return valuecodec.Value{Data: v.Data, Format: v1.PayloadFormat(v.Format)}
}

func fromCodecs(v valuecodec.Value) Value { return Value{v.Data, Format(v.Format)} }

func (c *Client) decodeValue(ctx context.Context, what string, stored Value, role api.ValueRole) (Value, error) {
	v, err := c.opts.codecs.Read(ctx, what, stored.forCodecs(), role)
	return fromCodecs(v), err
}

// encodeFor encodes a signal or a message for a task.
func (c *Client) encodeFor(ctx context.Context, task TaskRef, role api.ValueRole, v Value, encode valuecodec.EncodeFunc) (Value, error) {
	if v.IsZero() {
		return v, nil
	}
	lookup := &v1.GetTaskRequest{Namespace: c.opts.namespace, Queue: task.Queue, Id: task.ID, Key: task.Key}
	info, err := c.opts.codecs.Receiver(ctx, role, lookup, c.getTask)
	if err != nil {
		return Value{}, err
	}
	stored, err := c.opts.codecs.Write(ctx, "the "+string(role), v.forCodecs(), info, encode)
	return fromCodecs(stored), err
}

// encodeTask returns a copy of a task with its payload in the stored form.
func (c *Client) encodeTask(ctx context.Context, queue string, task Task, encode valuecodec.EncodeFunc) (Task, error) {
	if c.opts.codecs == nil {
		return task, nil
	}
	payload := Value{task.Payload, FormatJSON}
	if !task.JSON || !payload.valid() { // The server, too, ignores a wrong mark.
		payload.Format = FormatBytes
	}
	stored, err := encode(ctx, payload.forCodecs(), ValueInfo{
		Role: api.RolePayload, Namespace: c.opts.namespace, Queue: queue,
		ID: task.ID, Kind: task.Kind, Key: task.Key, FairnessKey: task.FairnessKey, Headers: task.Headers,
	})
	if err != nil {
		return Task{}, valuecodec.Failure("encode", "the payload", err)
	}
	task.Payload = stored.Data
	task.JSON = Format(stored.Format) == FormatJSON
	return task, nil
}

// encodeTasks is encodeTask for all tasks of a call, before any is sent.
func (c *Client) encodeTasks(ctx context.Context, queue string, tasks []Task, encode valuecodec.EncodeFunc) (encoded []Task, err error) {
	if c.opts.codecs == nil {
		return tasks, nil
	}
	encoded = make([]Task, len(tasks))
	for i, task := range tasks {
		encoded[i], err = c.encodeTask(ctx, queue, task, encode)
		if err != nil {
			return nil, err
		}
	}
	return encoded, nil
}

// decodeInfo decodes the values of a task in place, and returns it.
func (c *Client) decodeInfo(ctx context.Context, t *TaskInfo) *TaskInfo {
	if c.opts.codecs == nil || t == nil {
		return t
	}
	decode := func(role api.ValueRole, stored Value) Value {
		v, err := c.decodeValue(ctx, "the "+string(role)+" of task "+t.ID, stored, role)
		t.ValueErr = cmp.Or(t.ValueErr, err)
		return v
	}
	if len(t.Payload) > 0 {
		payload := decode(api.RolePayload, Value{t.Payload, t.Format})
		t.Payload = payload.Data
		t.Format = payload.Format
	}
	t.Result = decode(api.RoleResult, t.Result)
	t.Checkpoint = decode(api.RoleCheckpoint, t.Checkpoint)
	copies := []*string{&t.LastError, &t.ErrorHeadline}
	if t.Death != nil {
		copies = append(copies, &t.Death.Error)
	}
	err := c.decodeFailure(ctx, t.Failure, copies...)
	// The error of an earlier attempt must not spoil a result.
	if t.State != TaskCompleted {
		t.ValueErr = cmp.Or(t.ValueErr, err)
	}
	t.ErrorHeadline, _, _ = strings.Cut(t.ErrorHeadline, "\n")
	return t
}

// decodeFailure decodes an error in place, if there is one and it is encoded. copies are texts that quote its message.
func (c *Client) decodeFailure(ctx context.Context, f *Failure, copies ...*string) error {
	if f == nil {
		return nil
	}
	parts := &v1.TaskError{Type: f.Type, Message: f.Message, Stack: f.Stack, Details: f.Details.proto()}
	if err := c.opts.codecs.DecodeError(ctx, parts, copies...); err != nil {
		return valuecodec.Failure("decode", "the error", err)
	}
	*f = *failureOf(parts)
	return nil
}

// decodeOutcome makes a result that cannot be decoded the error of an await.
func (c *Client) decodeOutcome(ctx context.Context, o Outcome) Outcome {
	if o.Task != nil {
		o.Err = cmp.Or(o.Err, c.decodeInfo(ctx, o.Task).ValueErr)
	}
	if failed, ok := errors.AsType[*TaskFailed](o.Err); ok && failed.Task != nil && failed.Task.Failure != nil {
		f := failed.Task.Failure
		failed.Message = f.Message
		failed.Stack = f.Stack
		failed.Details = f.Details
	}
	return o
}

// decodeSchedule is decodeInfo for a schedule.
func (c *Client) decodeSchedule(ctx context.Context, s *ScheduleInfo) *ScheduleInfo {
	if c.opts.codecs == nil || len(s.Task.Payload) == 0 {
		return s
	}
	payload := Value{Data: s.Task.Payload}
	if s.Task.JSON {
		payload.Format = FormatJSON
	}
	payload, s.ValueErr = c.decodeValue(ctx, "the payload of schedule "+quote(s.Name), payload, api.RolePayload)
	s.Task.Payload = payload.Data
	s.Task.JSON = payload.Format == FormatJSON
	return s
}
