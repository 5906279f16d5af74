package switchyard

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Stream is a named sequence of values that a handler writes and others follow,
// such as the tokens of an answer. It is safe for concurrent use.
type Stream struct {
	job  *Job
	name string
}

// Stream returns the task's stream of that name. A task can have 16, each of
// which keeps about its last 4 MiB.
func (j *Job) Stream(name string) *Stream { return &Stream{j, name} }

// Write adds a value of up to 64 KiB, as JSON unless it is a Value. Inside a step,
// pass that step's context.
//
// It returns before the value is stored, and waits only if 1 MiB is unsent. The
// worker stores all values before it records a step or ends the attempt. If it
// cannot, later writes and the attempt fail. A job without a worker keeps nothing.
func (s *Stream) Write(ctx context.Context, value any) error {
	v, err := s.valueOf(value)
	if err != nil {
		return fmt.Errorf("cannot write to stream %.255q: %w", s.name, err)
	}
	if s.job.worker == nil {
		return nil
	}
	return s.job.leased.WriteStream(ctx, s.name, v.forCodecs())
}

func (s *Stream) valueOf(value any) (v Value, err error) {
	v, given := value.(Value)
	if given {
		v = v.clone()
	} else {
		v, err = JSONValue(value)
	}
	switch {
	case err != nil:
		return v, err
	case !api.ValidStreamName(s.name):
		return v, fmt.Errorf("the name must have 1 to %d bytes of UTF-8, without control characters", api.MaxStepNameBytes)
	case len(v.Data) > api.MaxStreamWriteBytes:
		return v, fmt.Errorf("the value has %d bytes, but at most %d are allowed; write it in parts", len(v.Data), api.MaxStreamWriteBytes)
	case given && !v.valid():
		return v, fmt.Errorf("the value is not valid in the format %s", v.Format)
	}
	return v, nil
}

// Flush waits until all that the job has written to its streams is stored.
func (s *Stream) Flush(ctx context.Context) error {
	if s.job.worker == nil {
		return nil
	}
	return s.job.leased.FlushStreams(ctx)
}

// StreamEntry is one write to a Stream.
type StreamEntry struct {
	// Number is the cursor behind the entry.
	Number  int64
	Value   Value
	Time    time.Time
	Attempt int
	// Step is the one that wrote it, if any.
	Step string
	// Restarted says that this step, or without one the handler, has started again.
	// Discard the earlier entries that have the same Step.
	Restarted bool
	// Dropped is the number of entries that are missing just before this one.
	Dropped int64
}

// Text returns the string that was written, and any other value as it is encoded.
func (e StreamEntry) Text() string {
	var text string
	if e.Value.Format == FormatJSON && e.Value.Decode(&text) == nil {
		return text
	}
	return e.Value.String()
}

// ReadStream returns the stored entries of a task's stream that follow a cursor.
// The cursor 0 is the start, and -n stands for the last n entries. It needs the
// right to payloads. See also ErrStreamNotKept.
func (c *Client) ReadStream(ctx context.Context, task TaskRef, name string, cursor int64) iter.Seq2[StreamEntry, error] {
	return c.readStream(ctx, task, name, cursor, 0)
}

// FollowStream is like ReadStream, but waits for further entries, through retries,
// until the task has ended or is dead. Await tells which.
func (c *Client) FollowStream(ctx context.Context, task TaskRef, name string, cursor int64) iter.Seq2[StreamEntry, error] {
	return c.readStream(ctx, task, name, cursor, logWait)
}

func (c *Client) readStream(ctx context.Context, task TaskRef, name string, cursor int64, wait time.Duration) iter.Seq2[StreamEntry, error] {
	return func(yield func(StreamEntry, error) bool) {
		request := &v1.ReadStreamRequest{
			Namespace: c.opts.namespace, Queue: task.Queue, Id: task.ID, Key: task.Key, Stream: name, Cursor: cursor, Wait: wire.Duration(wait),
		}
		for {
			page, err := c.streamPage(ctx, request)
			if err != nil {
				yield(StreamEntry{}, err)
				return
			}
			for _, stored := range page.GetEntries() {
				entry, err := c.streamEntryOf(ctx, name, stored)
				if !yield(entry, err) || err != nil {
					return
				}
			}
			if warning := page.GetWarning(); warning != "" {
				c.opts.logger.WarnContext(ctx, "the server has a warning about a stream", "queue", task.Queue, "warning", warning)
			}
			request.Cursor = page.GetCursor()
			if page.GetDone() || (wait == 0 && !page.GetMore()) {
				return
			}
		}
	}
}

func (c *Client) streamPage(ctx context.Context, request *v1.ReadStreamRequest) (page *v1.ReadStreamResponse, err error) {
	if err := c.rpc.Require(ctx, rpc.FeatureStreams, "streams"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, request.Wait.AsDuration()+c.opts.timeout)
	defer cancel()
	err = c.rpc.Do(ctx, "read a stream of task", request.Id, func(ctx context.Context, _ bool) (err error) {
		page, err = c.steps.ReadStream(ctx, request)
		return err
	})
	return page, err
}

// streamEntryOf fails for an envelope even if the client has no codecs, so that nobody takes it for the value.
func (c *Client) streamEntryOf(ctx context.Context, name string, e *v1.StreamEntry) (StreamEntry, error) {
	v, err := c.opts.codecs.Decode(ctx, valueOf(e.GetValue()).forCodecs(), api.RoleStream)
	if err != nil {
		return StreamEntry{}, valuecodec.Failure("decode", fmt.Sprintf("entry %d of stream %q", e.GetNumber(), name), err)
	}
	return StreamEntry{
		Number: e.GetNumber(), Value: fromCodecs(v), Time: timeOf(e.GetTime()), Attempt: int(e.GetAttempt()), Step: e.GetStep(),
		Restarted: e.GetRestarted(), Dropped: e.GetDropped(),
	}, nil
}
