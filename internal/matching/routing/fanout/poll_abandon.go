package fanout

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// MayHaveLeased reports whether a poll with an ID may have been given tasks although its call to a partition has ended with err. It
// must then get no others, and its worker must learn of it, by the error or by AskToAbandon.
func MayHaveLeased(err error) bool {
	switch reason.Of(err) {
	case reason.PartitionMoved, reason.NotReady, reason.ShuttingDown, reason.StalePartitionCounts, reason.QueueNotFound, reason.WorkerCancelled:
		return false
	}
	return err != nil
}

// AskToAbandon returns the answer that ends a poll wherever it is, and has its worker abandon it.
func AskToAbandon(now int64) *v1.PartitionPollTasksResponse {
	return &v1.PartitionPollTasksResponse{Stale: true, Response: &v1.PollTasksResponse{ServerTime: convert.Timestamp(now), Abandon: new(true)}}
}

// emptyInsteadOf returns the answer to a poll whose worker is not to see err.
func (q *Queues) emptyInsteadOf(req *v1.PollTasksRequest, err error) *v1.PollTasksResponse {
	if req.GetPollId() != "" && MayHaveLeased(err) {
		return AskToAbandon(q.now()).Response
	}
	return &v1.PollTasksResponse{ServerTime: convert.Timestamp(q.now())}
}

// AbandonPolls tells all partitions, since polls are forwarded; see TaskService. It does not need the queue's row, which may be on a
// replica set that is down.
func (q *Queues) AbandonPolls(ctx context.Context, req *v1.AbandonPollsRequest) (*v1.AbandonPollsResponse, error) {
	a := &abandonment{q: q, req: req}
	partitions := int32(1)
	if req.GetStickyWorker() == "" {
		_, k, err := q.partitionsOf(ctx, req.GetNamespace(), req.GetQueue(), false)
		if err != nil {
			return nil, err
		}
		partitions = k.counts.GetRead()
	}
	a.askUpTo(ctx, partitions)
	if err := a.calls.Wait(); err != nil {
		return nil, err
	}
	return &v1.AbandonPollsResponse{Released: a.released}, nil
}

// abandonment is one call of AbandonPolls. It asks all partitions at once, so that one that fails or hangs keeps no other's tasks.
type abandonment struct {
	q     *Queues
	req   *v1.AbandonPollsRequest
	calls errgroup.Group

	mu       sync.Mutex
	asked    int32 // the number of partitions so far
	released int32
}

// askUpTo starts the calls to those of the first partitions that have had none.
func (a *abandonment) askUpTo(ctx context.Context, partitions int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for ; a.asked < min(partitions, routing.MaxPartitions); a.asked++ {
		id := routing.Partition{Namespace: a.req.GetNamespace(), Queue: a.req.GetQueue(), Sticky: a.req.GetStickyWorker(), Number: a.asked}
		a.calls.Go(func() error { return a.ask(ctx, id) })
	}
}

func (a *abandonment) ask(ctx context.Context, id routing.Partition) error {
	req := &v1.PartitionAbandonPollsRequest{Header: &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky}, Request: a.req}
	return a.q.callRemaining(ctx, id, func(peer v1.MatchingServiceServer) error {
		resp, err := peer.PartitionAbandonPolls(ctx, req)
		if err != nil {
			return err
		}
		if id.Sticky == "" {
			a.askUpTo(ctx, resp.GetCounts().GetRead()) // The queue may have grown.
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.released += resp.GetResponse().GetReleased()
		return nil
	})
}
