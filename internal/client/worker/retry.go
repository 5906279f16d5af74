package worker

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// Results are sent until the server accepts or refuses them, however old they are, because leases outlast an outage. A request
// fails as a whole if one of its partitions is down. So it is retried by partition, out of the way of later results.

// partitionKey is the same for all lease tokens of a partition.
type partitionKey [api.TokenPartitionBytes]byte

func partitionOf(token []byte) (key partitionKey) {
	copy(key[:], token)
	return key
}

// send carries a batch to the server. acks belongs to the batcher, so it is neither changed nor kept.
func (r *results) send(q *resultQueue, acks []ack) {
	tries := r.worker.client.UrgentAttempts(q.op)
	left, err := r.try(q, acks, 1)
	// A server that is busy must not get more requests.
	if err == nil || len(left) == 0 || left[0].ordered || status.Code(err) == codes.ResourceExhausted {
		r.retry(q, left, tries, err)
		return
	}
	r.retryByPartition(q, left, tries, err)
}

func (r *results) retryByPartition(q *resultQueue, acks []ack, first rpc.Attempts, err error) {
	parts := map[partitionKey][]ack{}
	for _, a := range acks {
		key := partitionOf(a.token)
		parts[key] = append(parts[key], a)
	}
	for key, part := range parts {
		tries := first
		if key != partitionOf(acks[0].token) {
			tries = r.worker.client.UrgentAttempts(q.op)
		}
		r.running.Add(1)
		go func() {
			defer r.running.Done()
			r.retry(q, part, tries, err)
		}()
	}
}

// retry repeats what the first try has left. err is the error of that request, if any.
func (r *results) retry(q *resultQueue, left []ack, tries rpc.Attempts, err error) {
	for try := 2; len(left) > 0; try++ {
		if !tries.Again(r.ctx, err) {
			r.giveUp(q, left, taskerr.ErrWorkerStopped)
			return
		}
		left, err = r.try(q, left, try)
	}
	tries.End(err)
}

// try makes one request, and returns what has to be sent again.
func (r *results) try(q *resultQueue, acks []ack, try int) (left []ack, err error) {
	start := time.Now()
	ctx := link.WithDeadline(r.ctx, start.Add(r.worker.client.TryTimeout(try)))
	errs, err := q.call(ctx, acks)
	took := time.Since(start)
	ctx.Release()

	switch {
	case err == nil:
		r.worker.jobs.observe(took)
		left = r.sort(q, acks, errs, try)
		r.acknowledged(acks, left)
		if len(left) > 0 {
			left = r.postpone(q, left)
		}
		return left, nil
	case try == 1 && r.worker.client.RefusedFeature(err), r.again(err): // The next try does without a refused feature.
		return acks, err
	}
	r.giveUp(q, acks, err)
	return nil, err
}

func (r *results) giveUp(q *resultQueue, acks []ack, err error) {
	for _, a := range acks {
		r.lost(q, a, err)
	}
	r.acknowledged(acks, nil)
}

// again says whether a request that failed as a whole is to be sent again.
func (r *results) again(err error) bool {
	return r.ctx.Err() == nil && r.worker.client.Ctx.Err() == nil &&
		(errclass.WorthResending(err) || status.Code(err) == codes.DeadlineExceeded || fromProxy(err))
}

// fromProxy reports whether something in front of the server has turned a request away.
func fromProxy(err error) bool {
	code := status.Code(err)
	return reason.Of(err) == "" && (code == codes.Unauthenticated || code == codes.PermissionDenied)
}
