package explain

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// Queues is the explainer's view of the queues. fanout.Inspector implements it and documents the methods.
type Queues interface {
	Now() int64
	DiskFull(routing.Partition) bool
	GetRow(ctx context.Context, namespace, queue string) (*v1.StoredQueue, error)
	LimitOfQueue(context.Context, *v1.StoredQueue) (*v1.Limit, error)
	QueueNames(ctx context.Context, namespace, prefix string, limit int, keep func(name string) bool) ([]string, error)
	RunningOperations(ctx context.Context, namespace, queue string) ([]*v1.Operation, error)
	CountStrays(ctx context.Context, id routing.Partition, p keyhome.Placement, limit int) (strays, read int, partial bool, err error)
	ListSteps(context.Context, *v1.ListStepsRequest) (*v1.ListStepsResponse, error)
	GetTask(context.Context, *v1.GetTaskRequest) (*v1.GetTaskResponse, error)
	ListTasks(context.Context, *v1.ListTasksRequest) (*v1.ListTasksResponse, error)

	Each(ctx context.Context, n int32, fn func(ctx context.Context, i int32) error) error
	CallOwner(ctx context.Context, id routing.Partition, fn func(v1.MatchingServiceServer) error) error
	Find(ctx context.Context, namespace, queue, task, key string, fn func(v1.MatchingServiceServer, *v1.PartitionHeader) error) error

	failures
}

// failures is the part of Queues that only error groups need.
type failures interface {
	TaskPartitions(context.Context, *v1.StoredQueue) ([]routing.Partition, error)
	StoredMeta(context.Context, routing.Partition) (rows.Meta, bool, error)
	NewUnreadableCount(looksIntoPayloads bool) fanout.UnreadableCount
	ScanPartition(context.Context, routing.Partition, fanout.Scan) (fanout.ScanPage, error)
	RestAfterScan(began time.Time) time.Duration
	Attempts(context.Context, routing.Partition, *rows.StoredTask) ([]rows.Attempt, error)
	LastAttempts(context.Context, routing.Partition, []rows.Found) ([]rows.Attempt, error)
	ReadSteps(ctx context.Context, id routing.Partition, tasks []rows.Found) error
	ChangeRow(ctx context.Context, namespace, queue string, change func(*v1.StoredQueue) error) (*v1.StoredQueue, error)
}

const (
	// forecastsAtOnce limits the memory that the forecasts of a node use. They mostly wait for partitions.
	forecastsAtOnce = 16
	// simulationsAtOnce limits how many of them keep a core busy.
	simulationsAtOnce = 2
)

// Explainer serves the diagnostic calls. It is safe for concurrent use, and needs no stopping.
type Explainer struct {
	queues                 Queues
	forecasts, simulations chan struct{} // semaphores
	strays                 strayCache
	blocked                blockedCache
	limits                 limitCache
}

// New returns an Explainer for some queues.
func New(q Queues) *Explainer {
	return &Explainer{queues: q, forecasts: make(chan struct{}, forecastsAtOnce), simulations: make(chan struct{}, simulationsAtOnce)}
}

// acquire waits for room in a semaphore.
func acquire(ctx context.Context, semaphore chan struct{}) (release func(), err error) {
	select {
	case semaphore <- struct{}{}:
		return func() { <-semaphore }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// eachPartition calls fn with the owner of each partition of a queue, concurrently. It skips partitions that the queue
// has just given up, which are empty.
func (x *Explainer) eachPartition(ctx context.Context, row *v1.StoredQueue, fn func(ctx context.Context, owner v1.MatchingServiceServer, n int32) error) error {
	return x.queues.Each(ctx, queuerow.CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		id := routing.Root(row.GetNamespace(), row.GetName()).Sibling(n)
		err := x.queues.CallOwner(ctx, id, func(owner v1.MatchingServiceServer) error { return fn(ctx, owner, n) })
		if reason.Of(err) == reason.StalePartitionCounts {
			return nil
		}
		return err
	})
}
