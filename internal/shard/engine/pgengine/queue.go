package pgengine

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// maxEntryBytes is the size from which further commands wait for the next entry.
const maxEntryBytes = 4 << 20

// proposal is a command or, without a function, a barrier.
type proposal struct {
	cmd  engine.Command
	done func([]byte, error)

	result []byte
	err    error
}

func (p *proposal) barrier() bool { return p.cmd.Function == "" }

// queue has the proposals that wait for a commit, and counts those that are not done.
type queue struct {
	maxCount int
	maxBytes int64
	// ready says that something is waiting.
	ready chan struct{}

	mu      sync.Mutex
	waiting []proposal
	count   int
	bytes   int64
	refusal error
	// empty is closed when nothing is in flight any more.
	empty chan struct{}
}

func (q *queue) add(p proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := int64(len(p.cmd.Args))
	switch {
	case q.refusal != nil:
		return q.refusal
	case q.count >= q.maxCount || q.count > 0 && q.bytes+size > q.maxBytes:
		return &shard.Error{Code: shard.Overloaded, Bucket: p.cmd.Bucket, Reason: fmt.Sprintf("%d commands with %d bytes are in flight", q.count, q.bytes)}
	}
	q.waiting, q.count, q.bytes = append(q.waiting, p), q.count+1, q.bytes+size
	signal(q.ready)
	return nil
}

// take returns the proposals of the next entry.
func (q *queue) take() (batch []proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-q.ready: // It is about what is taken now.
	default:
	}
	n, size := 0, 0
	for ; n < len(q.waiting) && size < maxEntryBytes; n++ {
		size += len(q.waiting[n].cmd.Args)
	}
	if batch, q.waiting = q.waiting[:n], slices.Clone(q.waiting[n:]); len(q.waiting) > 0 {
		signal(q.ready)
	}
	return batch
}

// finish answers the callers of proposals that were taken. An error replaces their outcomes.
func (q *queue) finish(batch []proposal, err error) {
	q.mu.Lock()
	for i := range batch {
		q.count, q.bytes = q.count-1, q.bytes-int64(len(batch[i].cmd.Args))
	}
	empty := q.empty
	if q.count == 0 && empty != nil {
		q.empty = nil
		defer close(empty)
	}
	q.mu.Unlock()
	for i := range batch {
		if p := &batch[i]; err != nil {
			p.done(nil, err)
		} else {
			p.done(p.result, p.err)
		}
	}
}

// drain refuses further proposals, and waits for those in flight.
func (q *queue) drain(ctx context.Context, refusal error) error {
	q.mu.Lock()
	if q.refusal = refusal; q.count > 0 && q.empty == nil {
		q.empty = make(chan struct{})
	}
	empty := q.empty
	q.mu.Unlock()
	if empty == nil {
		return nil
	}
	select {
	case <-empty:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// abort refuses further proposals, and those that are waiting.
func (q *queue) abort(refusal error) {
	q.mu.Lock()
	waiting := q.waiting
	q.refusal, q.waiting = refusal, nil
	q.mu.Unlock()
	q.finish(waiting, refusal)
}

func (q *queue) inFlight() (int, int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count, q.bytes
}
