package switchyard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// Codec encodes values as payloads and decodes them. It must be safe for
// concurrent use.
type Codec interface {
	Marshal(v any) ([]byte, error)
	Unmarshal(data []byte, v any) error
}

// JSON is a Codec that uses encoding/json. It is the default of the typed
// helpers.
var JSON Codec = jsonCodec{}

type jsonCodec struct{}

func (jsonCodec) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (jsonCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// Handle sets a handler for a kind whose payloads are values of type T, encoded
// as JSON. If a payload cannot be decoded, the task becomes dead immediately,
// because a retry would not help.
func Handle[T any](mux *Mux, kind string, handler func(ctx context.Context, job *Job, value T) error) {
	HandleWith(mux, kind, JSON, handler)
}

// HandleWith is like Handle, but uses another codec.
func HandleWith[T any](mux *Mux, kind string, codec Codec, handler func(ctx context.Context, job *Job, value T) error) {
	mux.HandleFunc(kind, func(ctx context.Context, job *Job) error {
		value, err := decodePayload[T](codec, job)
		if err != nil {
			return err
		}
		return handler(ctx, job, value)
	})
}

// DecodePayload decodes a payload of JSON as Handle does, for other handlers. Its
// error makes the task dead.
func DecodePayload[T any](job *Job) (T, error) { return decodePayload[T](JSON, job) }

func decodePayload[T any](codec Codec, job *Job) (T, error) {
	var value T
	if err := job.leased.PayloadErr(); err != nil {
		return value, err
	}
	if err := codec.Unmarshal(job.Payload, &value); err != nil {
		if job.worker != nil && job.worker.client.opts.codecs != nil {
			err = withoutValues[T](err)
		} else if _, isEnvelope := (jobView{job}).Envelope(); isEnvelope {
			return value, errNoCodecs
		}
		err = taskerr.Typed(FailureInvalidPayload, fmt.Errorf("cannot decode the payload as %T: %w", value, err))
		if errors.Is(err, errUnknownField) {
			return value, err
		}
		return value, NotRetryable(err)
	}
	if codec == (jsonCodec{}) {
		if err := job.leased.CheckPayloadFields(job.Payload, (*T)(nil)); err != nil {
			return value, taskerr.Typed(FailureInvalidPayload, err)
		}
	}
	return value, nil
}

// DroppedFields is a setting of a worker. It applies to the values of steps, signals, messages and
// children, and to payloads that are decoded with JSON by Handle, HandleResult or DecodePayload.
type DroppedFields int

const (
	// WarnOfDroppedFields warns in the worker's log and on the task. It looks only at tasks with steps.
	WarnOfDroppedFields DroppedFields = iota
	// FailOnDroppedFields fails the attempt of any task, so a deploy that reads the field again mends it.
	FailOnDroppedFields
	// IgnoreDroppedFields is for handlers that mean to read only a part of their values.
	IgnoreDroppedFields
)

var errNoCodecs = taskerr.Unread{Err: valuecodec.Failure("decode", "the payload", errors.New("it was encoded by value codecs, but this worker has none"))}

// withoutValues describes an error of decoding a payload as a T without quoting from it, since errors are stored readable.
func withoutValues[T any](err error) error {
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		path := valuecodec.DeclaredPath(reflect.TypeFor[T](), mismatch.Field)
		return fmt.Errorf("%s has a value that is not of the type %v", cmp.Or(path, "it"), mismatch.Type)
	}
	if errors.Is(err, errUnknownField) {
		return errUnknownField
	}
	return fmt.Errorf("%T; its text is left out because it may quote the payload", err)
}

// HandleResult is like Handle, for a handler that returns a result. The result
// is encoded as JSON; see Job.SetResult and AwaitResult.
func HandleResult[In, Out any](mux *Mux, kind string, handler func(ctx context.Context, job *Job, value In) (Out, error)) {
	HandleResultWith(mux, kind, JSON, handler)
}

// HandleResultWith is like HandleResult, but uses another codec for both the
// payload and the result.
func HandleResultWith[In, Out any](mux *Mux, kind string, codec Codec, handler func(ctx context.Context, job *Job, value In) (Out, error)) {
	HandleWith(mux, kind, codec, func(ctx context.Context, job *Job, value In) error {
		out, err := handler(ctx, job, value)
		if err != nil {
			return err
		}
		data, err := codec.Marshal(out)
		if err != nil {
			return invalidResult(out, err)
		}
		result := BytesValue(data)
		if isJSON(codec) {
			result.Format = FormatJSON
		}
		job.writable().SetResult(result.forCodecs())
		return nil
	})
}

func isJSON(codec Codec) bool {
	return codec == jsonCodec{} || codec == strictCodec{}
}

// NewTask returns a task whose payload is value, encoded as JSON.
func NewTask[T any](kind string, value T) (Task, error) { return NewTaskWith(JSON, kind, value) }

// NewTaskWith is like NewTask, but uses another codec.
func NewTaskWith[T any](codec Codec, kind string, value T) (Task, error) {
	payload, err := codec.Marshal(value)
	if err != nil {
		return Task{}, fmt.Errorf("encode the payload of a task of kind %q: %w", kind, err)
	}
	return Task{Kind: kind, Payload: payload, JSON: isJSON(codec)}, nil
}

// AddJSON adds a task whose payload is value, encoded as JSON. See Client.Add.
func AddJSON[T any](ctx context.Context, client *Client, queue, kind string, value T) (AddResult, error) {
	task, err := NewTask(kind, value)
	if err != nil {
		return AddResult{}, err
	}
	return client.Add(ctx, queue, task)
}

// AwaitResult awaits a task and decodes its result; see Client.Await and
// Value.Decode. Without a result, it returns the zero value.
func AwaitResult[Out any](ctx context.Context, client *Client, task TaskRef, opts ...AwaitOption) (Out, error) {
	return resultAs[Out](client.Await(ctx, task, opts...))
}

// AddAndAwaitJSON adds a task like AddJSON, and awaits it like AwaitResult.
func AddAndAwaitJSON[Out, In any](ctx context.Context, client *Client, queue, kind string, value In, opts ...AwaitOption) (Out, error) {
	task, err := NewTask(kind, value)
	if err != nil {
		return resultAs[Out](nil, err)
	}
	return resultAs[Out](client.AddAndAwait(ctx, queue, task, opts...))
}

func resultAs[T any](task *TaskInfo, err error) (none T, _ error) {
	if err != nil {
		return none, err
	}
	return decodeAs[T](task.Result, "result", task.ID)
}

// ParentResults decodes the results of the tasks of Job.After, in their order. It
// fails unless all of them are completed; see Job.Parents.
func ParentResults[T any](ctx context.Context, job *Job) ([]T, error) {
	parents, err := job.Parents(ctx)
	if err != nil {
		return nil, err
	}
	results := make([]T, len(parents))
	for i, parent := range parents {
		if results[i], err = resultAs[T](parent.Task, nil); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// SaveCheckpoint stores state, encoded as JSON. See Job.SetCheckpoint.
func SaveCheckpoint[T any](ctx context.Context, job *Job, state T) error {
	checkpoint, err := JSONValue(state)
	if err != nil {
		return fmt.Errorf("encode a checkpoint of task %s: %w", job.ID, err)
	}
	return job.SetCheckpoint(ctx, checkpoint)
}

// LoadCheckpoint decodes the last checkpoint. Without one, it returns the zero
// value.
func LoadCheckpoint[T any](job *Job) (T, error) {
	return decodeAs[T](job.Checkpoint(), "checkpoint", job.ID)
}
