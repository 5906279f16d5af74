package switchyard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Batch is a set of tasks with a final task, which runs when all of them are
// completed. It is safe for concurrent use.
type Batch struct {
	client *Client
	final  TaskRef

	adding  sync.RWMutex // Close waits for the adds that are under way
	mu      sync.Mutex
	members map[TaskRef]bool // a task that is added twice counts once
	err     error            // of the first add that failed
}

// NewBatch adds the final task of a batch. Add the members, then call Close;
// until then the final task is held. Give it a TTL if it should not outlast a
// producer that crashes in between.
func (c *Client) NewBatch(ctx context.Context, queue string, final Task) (*Batch, error) {
	final.BatchSize = OpenBatch
	added, err := c.Add(ctx, queue, final)
	if err != nil {
		return nil, err
	}
	return &Batch{client: c, final: added.Ref(), members: map[TaskRef]bool{}}, nil
}

// Ref names the final task.
func (b *Batch) Ref() TaskRef { return b.final }

// Add adds members to any queue, like Client.AddMany. They can start at once.
func (b *Batch) Add(ctx context.Context, queue string, tasks ...Task) ([]AddResult, error) {
	b.adding.RLock()
	defer b.adding.RUnlock()
	tasks = slices.Clone(tasks)
	for i := range tasks {
		tasks[i].Batch = b.final
	}
	results, err := b.client.AddMany(ctx, queue, tasks)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err = cmp.Or(b.err, err); err == nil {
		for _, r := range results {
			b.members[r.Ref()] = true
		}
	}
	return results, err
}

// Close says that the batch has all its members. It does not wait for them.
//
// If an Add has failed, Close returns that error and leaves the batch open, so
// that the final task does not run on a part of the work. Cancel the final task
// then, or use Client.CloseBatch.
func (b *Batch) Close(ctx context.Context) error {
	b.adding.Lock()
	defer b.adding.Unlock()
	if b.err != nil {
		return fmt.Errorf("switchyard: the batch is incomplete: %w", b.err)
	}
	return b.client.CloseBatch(ctx, b.final, len(b.members))
}

// CloseBatch sets the number of members of a batch whose final task was added
// with OpenBatch, or lowers a size that was too large. final must name its
// queue. The error is ErrBatchClosed if the batch already has more members, or
// a smaller size.
func (c *Client) CloseBatch(ctx context.Context, final TaskRef, size int) error {
	return c.rpc.Do(ctx, "close batch", final.ID+" of queue "+quote(final.Queue), func(ctx context.Context, _ bool) error {
		_, err := c.rpc.Tasks.CloseBatch(ctx, &v1.CloseBatchRequest{
			Namespace: c.opts.namespace, Queue: final.Queue, Id: final.ID, Key: final.Key, Size: int64(size),
		})
		return err
	})
}
