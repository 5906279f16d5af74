package queues

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// maxDeadLetterChain bounds how many dead-letter queues may follow a queue.
const maxDeadLetterChain = 16

// checkDeadLetterQueue refuses a cycle, in which a task that always fails would never come to rest. Two concurrent
// updates can still make one. That loses nothing, and every lap takes workers that fail the task.
func (q *Queues) checkDeadLetterQueue(ctx context.Context, namespace, queue, target string) error {
	for next, n := target, 0; next != ""; n++ {
		if next == queue || n == maxDeadLetterChain {
			return reason.New(codes.InvalidArgument, reason.InvalidQueueName, map[string]string{"field": "config.dead_letter_queue"},
				"dead_letter_queue %q leads back to %q, or through more than %d queues; choose a queue where dead tasks stay", target, queue, maxDeadLetterChain)
		}
		row, err := q.GetRow(ctx, namespace, next)
		if err != nil && reason.Of(err) != reason.QueueNotFound {
			return err
		}
		next = row.GetConfig().GetDeadLetterQueue()
	}
	return nil
}

// loadAffected loads the partitions whose tasks the settings of a queue may release, move or remove.
func (q *Queues) loadAffected(ctx context.Context, row *v1.StoredQueue) {
	c := row.GetConfig()
	dead := c.GetDeadLetterQueue() != "" || c.GetDeadMaxAge() != nil || c.GetDeadMaxCount() > 0
	_ = q.each(ctx, CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		id := routing.Root(row.GetNamespace(), row.GetName()).Sibling(n)
		if m, _, err := q.StoredMeta(ctx, id); err == nil && (m.Counts.Held > 0 || dead && m.Counts.Dead > 0 || c.GetDropOldest() && m.Counts.Waiting() > 0) {
			q.LoadPartitions(ctx, []routing.Partition{id})
		}
		return nil // One that is missed acts when it is next used.
	})
}
