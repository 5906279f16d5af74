package taskstream

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/taskid"
)

// maxWaiting is the size of the unsent values beyond which writers wait.
const maxWaiting = 1 << 20

// ErrClosed is the error of a write after the end of the attempt.
var ErrClosed = errors.New("cannot write to a stream after its handler has returned")

// Buffer has the values of one attempt that have yet to be stored. It is safe for concurrent use.
type Buffer struct {
	// Send stores a batch. Its error is final, since later batches must not overtake this one.
	Send func(*v1.WriteStreamsRequest_StreamBatch) error

	mu      sync.Mutex
	writers map[call]*writer
	// queue has the batches that are not stored. The first is on its way.
	queue []*batch
	bytes int
	// stored counts the batches that have left the queue.
	stored int
	err    error
	closed bool
	// changed is closed after each batch, if somebody waits.
	changed chan struct{}
}

// call is a call of a step's function, or the handler itself, in one stream.
type call struct {
	stream string
	step   attempt.Step
}

type writer struct {
	id      string
	written int32
	last    *batch
}

type batch struct {
	request *v1.WriteStreamsRequest_StreamBatch
	bytes   int
	taken   bool
}

// Add takes a value. It waits while too many are unsent.
func (b *Buffer) Add(ctx context.Context, stream string, step attempt.Step, value *v1.Value) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.await(ctx, func() bool { return b.bytes < maxWaiting }); err != nil {
		return err
	}
	if b.closed {
		return ErrClosed
	}
	w := b.writer(call{stream, step})
	size := api.StreamValueOverhead + len(value.GetPayload())
	if w.last == nil || w.last.taken || w.last.bytes+size > api.MaxStreamBatchBytes {
		w.last = &batch{request: &v1.WriteStreamsRequest_StreamBatch{Stream: stream, Step: step.Name, Writer: w.id, Offset: w.written}}
		b.queue = append(b.queue, w.last)
		if len(b.queue) == 1 {
			go b.run()
		}
	}
	w.last.request.Values = append(w.last.request.Values, value)
	w.last.bytes += size
	w.written++
	b.bytes += size
	return nil
}

func (b *Buffer) writer(c call) *writer {
	if b.writers == nil {
		b.writers = map[call]*writer{}
	}
	if b.writers[c] == nil {
		b.writers[c] = &writer{id: taskid.New()}
	}
	return b.writers[c]
}

// run sends batches until the queue is empty. What is written during one request goes with the next.
func (b *Buffer) run() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.queue) > 0 && b.err == nil {
		next := b.queue[0]
		next.taken = true
		b.mu.Unlock()
		err := b.Send(next.request)
		b.mu.Lock()
		if err != nil {
			b.err = fmt.Errorf("cannot write to stream %q: %w", next.request.Stream, err)
		}
		next.request = nil
		b.queue = b.queue[1:]
		b.bytes -= next.bytes
		b.stored++
		if b.changed != nil {
			close(b.changed)
			b.changed = nil
		}
	}
}

// await returns once ready is true, or with an error. The caller holds the lock.
func (b *Buffer) await(ctx context.Context, ready func() bool) error {
	for b.err == nil && !ready() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		changed := b.changed
		b.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		b.mu.Lock()
	}
	return b.err
}

// Flush waits until the values so far are stored.
func (b *Buffer) Flush(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.stored + len(b.queue)
	return b.await(ctx, func() bool { return b.stored >= all })
}

// Close refuses further values, and waits for Send to store the others or to give up.
func (b *Buffer) Close() error {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	return b.Flush(context.Background())
}
