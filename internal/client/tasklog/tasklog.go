package tasklog

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskid"
)

const (
	// linger is how long a line waits for others, and lastWait how long the end of an attempt waits for its lines.
	linger   = 100 * time.Millisecond
	lastWait = 2 * time.Second
)

// Buffer has the lines of one attempt that have yet to be sent. It is safe for concurrent use.
type Buffer struct {
	// Send stores a batch. It may keep trying until ctx ends.
	Send func(ctx context.Context, batch *v1.AppendLogsRequest_Batch) error

	mu      sync.Mutex
	lines   []*v1.LogLine
	bytes   int
	dropped int32
	closed  bool
	// These are set with the first line. hurry is closed by Close, and sent by the sender that is running, if any.
	ctx         context.Context
	giveUp      context.CancelFunc
	hurry, sent chan struct{}
}

func sizeOf(l *v1.LogLine) int { return api.LogLineOverhead + len(l.Text) }

// Add takes a line, and drops the oldest ones if there are too many.
func (b *Buffer) Add(l *v1.LogLine) {
	l.Text, l.Step = api.CutError(l.Text, api.MaxLogLineBytes), api.CutError(l.Step, api.MaxStepNameBytes)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	for b.lines, b.bytes = append(b.lines, l), b.bytes+sizeOf(l); b.bytes > api.MaxLogBatchBytes; b.dropped++ {
		b.bytes -= sizeOf(b.lines[0])
		b.lines = b.lines[1:]
	}
	if b.ctx == nil {
		b.ctx, b.giveUp = context.WithCancel(context.Background())
		b.hurry = make(chan struct{})
	}
	if b.sent == nil {
		b.sent = make(chan struct{})
		go b.run()
	}
}

func (b *Buffer) run() {
	for lost := int32(0); ; {
		select {
		case <-time.After(linger):
		case <-b.hurry:
		}
		batch := b.take(lost)
		lost = 0
		if batch == nil {
			return
		}
		if b.Send(b.ctx, batch) != nil {
			lost = batch.Dropped + int32(len(batch.Lines))
		}
	}
}

// take returns the next batch, or nil if the sender is to end.
func (b *Buffer) take(lost int32) *v1.AppendLogsRequest_Batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropped += lost
	if len(b.lines) == 0 {
		close(b.sent)
		b.sent = nil
		return nil
	}
	batch := &v1.AppendLogsRequest_Batch{Lines: b.lines, Dropped: b.dropped, Id: taskid.New()}
	b.lines = nil
	b.bytes = 0
	b.dropped = 0
	return batch
}

// Close sends the remaining lines, and ignores later ones. Call it once.
func (b *Buffer) Close() {
	b.mu.Lock()
	sent := b.sent
	b.closed = true
	b.mu.Unlock()
	if b.ctx == nil {
		return
	}
	defer b.giveUp()
	close(b.hurry)
	if sent != nil {
		select {
		case <-sent:
		case <-time.After(lastWait):
		}
	}
}
