package fanout

import (
	"context"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// maxDeadLetterChain bounds how many dead-letter queues may follow a queue.
const maxDeadLetterChain = 16

// checkDeadLetterQueue refuses a cycle, in which a task that always fails would circle forever. Two concurrent
// updates can still create one, but no task is lost, and it only moves on when a worker fails it.
func (q *Queues) checkDeadLetterQueue(ctx context.Context, namespace, queue, target string) error {
	for next, n := target, 0; next != ""; n++ {
		if next == queue || n == maxDeadLetterChain {
			return errDeadLetterCycle(queue, target)
		}
		row, err := q.GetRow(ctx, namespace, next)
		if err != nil && reason.Of(err) != reason.QueueNotFound {
			return err
		}
		next = row.GetConfig().GetDeadLetterQueue()
	}
	return nil
}

func errDeadLetterCycle(queue, target string) error {
	return reason.New(codes.InvalidArgument, reason.InvalidQueueName, map[string]string{"field": "config.dead_letter_queue"},
		"dead_letter_queue %q would form a cycle with %q, or a chain of more than %d queues; choose another queue", target, queue, maxDeadLetterChain)
}

// loadAffected loads the partitions whose tasks the settings of a queue may release, move or remove.
func (q *Queues) loadAffected(ctx context.Context, row *v1.StoredQueue) {
	c := row.GetConfig()
	dead := c.GetDeadLetterQueue() != "" || c.GetDeadMaxAge() != nil || c.GetDeadMaxCount() > 0
	_ = q.each(ctx, queuerow.CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		id := routing.Root(row.GetNamespace(), row.GetName()).Sibling(n)
		m, _, err := q.StoredMeta(ctx, id)
		if err != nil {
			return nil // One that is missed acts when it is next used.
		}
		keepsTooMuch := m.Kept.LimitedBytes() > convert.KeepBytes(row)
		if keepsTooMuch || m.Counts.Held > 0 || dead && m.Counts.Dead > 0 || c.GetDropOldest() && m.Counts.Waiting() > 0 {
			q.LoadPartitions(ctx, []routing.Partition{id})
		}
		return nil
	})
}

// purgeSome purges a queue with an operation, because only that tells dead letters and started runs from other waiting tasks.
func (q *Queues) purgeSome(ctx context.Context, req *v1.PurgeQueueRequest) (*v1.PurgeQueueResponse, error) {
	drop := convert.DropWaiting(req.GetQueue())
	if q.level.Level() >= feature.Sixth {
		drop.Purge = new(true)
	}
	if req.GetKeepStarted() {
		drop.KeepStarted = new(true)
	}
	if req.GetIncludeDead() {
		drop.Filter.States = append(drop.Filter.States, v1.TaskState_TASK_STATE_DEAD)
	}
	drop.Namespace, drop.OperationId = req.GetNamespace(), uuid.Must(uuid.NewV7()).String()
	started, err := q.UpdateTasks(ctx, drop)
	if err != nil {
		return nil, err
	}
	op := started.GetOperation()
	for pause := pace.Doubling(2*time.Millisecond, 250*time.Millisecond); op.GetEndedAt() == nil; {
		if !pause.Sleep(ctx) {
			return nil, reason.New(codes.DeadlineExceeded, reason.DeadlineExceeded, map[string]string{"operation": op.GetId()},
				"the purge is still running, as operation %q", op.GetId())
		}
		got, err := q.GetOperation(ctx, &v1.GetOperationRequest{Namespace: op.GetNamespace(), Queue: op.GetQueue(), Id: op.GetId()})
		if err != nil {
			return nil, reason.Uncertain(err)
		}
		op = got.GetOperation()
	}
	if op.GetState() != v1.Operation_STATE_DONE {
		return nil, reason.New(codes.Canceled, reason.RequestCancelled, map[string]string{"operation": op.GetId()},
			"the purge is incomplete, because operation %q was stopped; tasks removed: %d", op.GetId(), op.GetChanged())
	}
	kept := convert.Skipped(op, v1.Skip_REASON_STARTED)
	return &v1.PurgeQueueResponse{Purged: op.GetChanged(), KeptDeadLetters: op.GetSkipped() - kept, Started: countOrNil(kept + op.GetStarted())}, nil
}
