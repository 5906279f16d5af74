package fanout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/limitrow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The calls about named limits. They go to the node that owns those of the namespace.

// maxLimitQueues is how many of its queues a limit lists.
const maxLimitQueues = 1000

// ChangeLimitAtOwner passes a change on.
func (q *Queues) ChangeLimitAtOwner(ctx context.Context, req *v1.ChangeLimitRequest) (resp *v1.ChangeLimitResponse, err error) {
	err = q.callOwner(ctx, limitrow.Home(req.GetNamespace()), func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.ChangeLimit(ctx, req)
		return err
	})
	return resp, err
}

func (q *Queues) describeLimits(ctx context.Context, req *v1.DescribeLimitsRequest) (limits []*v1.Limit, err error) {
	err = q.callOwner(ctx, limitrow.Home(req.GetNamespace()), func(peer v1.MatchingServiceServer) error {
		resp, err := peer.DescribeLimits(ctx, req)
		limits = resp.GetLimits()
		return err
	})
	return limits, err
}

// LimitOfQueue returns the limit of a queue with its status, but without its queues. For a queue's own breaker, it has no name. It is nil
// if the queue has neither, and the error has the reason LimitNotFound if the queue names one that does not exist.
func (q *Queues) LimitOfQueue(ctx context.Context, row *v1.StoredQueue) (*v1.Limit, error) {
	req := &v1.DescribeLimitsRequest{Namespace: row.GetNamespace(), Name: row.GetConfig().GetLimit()}
	if req.Name == "" && !row.GetConfig().GetBreaker() {
		return nil, nil
	}
	if req.Name == "" {
		req.Queue = row.GetName()
	}
	limits, err := q.describeLimits(ctx, req)
	if len(limits) == 0 {
		return nil, cmp.Or(err, apierr.LimitNotFound(req.Name))
	}
	return limits[0], nil
}

// queuesByLimit returns the names of the first queues that use each limit of a namespace.
func (q *Queues) queuesByLimit(ctx context.Context, namespace string) (map[string][]string, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	byLimit, err := views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (map[string][]string, error) {
		byLimit := map[string][]string{}
		var bad error
		err := v.Scan(rows.SpaceQueues, queueKey(namespace, ""), append([]byte(namespace), 1), false, func(_, value []byte) bool {
			var row *v1.StoredQueue
			row, bad = queuerow.Decode(value)
			if limit := row.GetConfig().GetLimit(); limit != "" && len(byLimit[limit]) < maxLimitQueues {
				byLimit[limit] = append(byLimit[limit], row.GetName())
			}
			return bad == nil
		})
		return byLimit, cmp.Or(err, bad)
	})
	return byLimit, q.StoreError(err)
}

// withQueues completes some limits of a namespace.
func (q *Queues) withQueues(ctx context.Context, namespace string, limits ...*v1.Limit) error {
	byLimit, err := q.queuesByLimit(ctx, namespace)
	for _, l := range limits {
		l.Queues = byLimit[l.GetName()]
	}
	return err
}

// PutLimit creates or changes a limit; see QueueService.
func (q *Queues) PutLimit(ctx context.Context, req *v1.PutLimitRequest) (*v1.PutLimitResponse, error) {
	changed, err := q.ChangeLimitAtOwner(ctx, &v1.ChangeLimitRequest{Namespace: req.GetNamespace(), Name: req.GetName(), Change: &v1.ChangeLimitRequest_Put{Put: req.GetConfig()}})
	if err == nil {
		err = q.withQueues(ctx, req.GetNamespace(), changed.GetLimit())
	}
	if err != nil {
		return nil, err
	}
	resp := &v1.PutLimitResponse{Limit: changed.GetLimit(), Created: changed.GetPrevious() == nil, Changed: changed.GetChanged()}
	for _, old := range changed.GetPrevious().GetRates() {
		warning := fmt.Sprintf("the rate %q is gone, so new tasks whose costs name it are refused", old.GetName())
		stays := slices.ContainsFunc(req.GetConfig().GetRates(), func(rate *v1.LimitRate) bool { return rate.GetName() == old.GetName() })
		if !stays && len(resp.Limit.GetQueues()) > 0 && !slices.Contains(resp.Warnings, warning) {
			resp.Warnings = append(resp.Warnings, warning)
		}
	}
	return resp, nil
}

// GetLimit returns a limit; see QueueService.
func (q *Queues) GetLimit(ctx context.Context, req *v1.GetLimitRequest) (*v1.GetLimitResponse, error) {
	limits, err := q.describeLimits(ctx, &v1.DescribeLimitsRequest{Namespace: req.GetNamespace(), Name: req.GetName()})
	if len(limits) == 0 {
		return nil, cmp.Or(err, apierr.LimitNotFound(req.GetName()))
	}
	if err := q.withQueues(ctx, req.GetNamespace(), limits...); err != nil {
		return nil, err
	}
	return &v1.GetLimitResponse{Limit: limits[0]}, nil
}

// ListLimits returns all of a namespace; see QueueService.
func (q *Queues) ListLimits(ctx context.Context, req *v1.ListLimitsRequest) (*v1.ListLimitsResponse, error) {
	limits, err := q.describeLimits(ctx, &v1.DescribeLimitsRequest{Namespace: req.GetNamespace()})
	if err == nil && len(limits) > 0 {
		err = q.withQueues(ctx, req.GetNamespace(), limits...)
	}
	if err != nil {
		return nil, err
	}
	return &v1.ListLimitsResponse{Limits: limits}, nil
}

// DeleteLimit deletes a limit; see QueueService.
func (q *Queues) DeleteLimit(ctx context.Context, req *v1.DeleteLimitRequest) (*v1.DeleteLimitResponse, error) {
	got, err := q.GetLimit(ctx, &v1.GetLimitRequest{Namespace: req.GetNamespace(), Name: req.GetName()})
	if err != nil && !req.GetForce() {
		return nil, err
	}
	if queues := got.GetLimit().GetQueues(); len(queues) > 0 && !req.GetForce() {
		return nil, reason.New(codes.FailedPrecondition, reason.LimitInUse, map[string]string{"limit_name": req.GetName(), "queue": queues[0]},
			"limit %q is used by %s, such as %q; take it from their settings first, since they would deliver nothing without it",
			req.GetName(), text.Plural(int64(len(queues)), "queue"), queues[0])
	}
	_, err = q.ChangeLimitAtOwner(ctx, &v1.ChangeLimitRequest{Namespace: req.GetNamespace(), Name: req.GetName(), Change: &v1.ChangeLimitRequest_Delete{Delete: true}})
	if err != nil {
		return nil, err
	}
	return &v1.DeleteLimitResponse{}, nil
}

// ResumeLimit ends a hold or a breaker's stop; see QueueService.
func (q *Queues) ResumeLimit(ctx context.Context, req *v1.ResumeLimitRequest) (*v1.ResumeLimitResponse, error) {
	changed, err := q.ChangeLimitAtOwner(ctx, &v1.ChangeLimitRequest{Namespace: req.GetNamespace(), Name: req.GetName(), Change: &v1.ChangeLimitRequest_Resume{Resume: true}})
	if err == nil {
		err = q.withQueues(ctx, req.GetNamespace(), changed.GetLimit())
	}
	if err != nil {
		return nil, err
	}
	return &v1.ResumeLimitResponse{Limit: changed.GetLimit(), Resumed: changed.GetChanged()}, nil
}

// resumeOwnBreaker does nothing for a queue without a breaker of its own.
func (q *Queues) resumeOwnBreaker(ctx context.Context, row *v1.StoredQueue) error {
	if row.GetConfig().GetLimit() != "" || !row.GetConfig().GetBreaker() {
		return nil
	}
	_, err := q.ChangeLimitAtOwner(ctx, &v1.ChangeLimitRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Change: &v1.ChangeLimitRequest_Resume{Resume: true}})
	return err
}

// holdLimit holds the limit of a queue. It returns nil if the queue has none.
func (q *Queues) holdLimit(ctx context.Context, namespace, queue string, d time.Duration) (*v1.HoldQueueResponse, error) {
	row, err := q.GetRow(ctx, namespace, queue)
	name := row.GetConfig().GetLimit()
	if err != nil || name == "" {
		return nil, err
	}
	changed, err := q.ChangeLimitAtOwner(ctx, &v1.ChangeLimitRequest{Namespace: namespace, Name: name, Change: &v1.ChangeLimitRequest_Hold{Hold: int64(d)}})
	if err != nil {
		return nil, err
	}
	return &v1.HoldQueueResponse{Until: cmp.Or(changed.GetLimit().GetStatus().GetHeldUntil(), convert.Timestamp(q.now())), Limit: &name}, nil
}

// checkLimitExists keeps a mistyped name from stopping a queue. name may be empty.
func (q *Queues) checkLimitExists(ctx context.Context, namespace, name string) error {
	if name == "" {
		return nil
	}
	row, err := limitrow.Table{Store: q, Namespace: namespace}.Get(ctx, name)
	if err == nil && row.GetLimit() == nil {
		return apierr.LimitNotFound(name)
	}
	return err
}

// atLease calls the owner of the partition that has granted a lease.
func (q *Queues) atLease(ctx context.Context, namespace, queue string, token []byte, fn func(v1.MatchingServiceServer, *v1.PartitionHeader) error) error {
	t, ok := routing.ParseToken(token)
	if !ok {
		return apierr.ErrInvalidToken
	}
	id := routing.Partition{Namespace: namespace, Queue: queue, Number: t.Partition, Sticky: t.Sticky}
	err := q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
		return fn(peer, &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky})
	})
	if reason.Of(err) == reason.StalePartitionCounts {
		return reason.New(codes.FailedPrecondition, reason.LeaseLost, nil, "the lease of task %s has ended, and its partition no longer exists", t.ID)
	}
	return err
}

// TakeCost waits for a further call; see TaskService.
func (q *Queues) TakeCost(ctx context.Context, req *v1.TakeCostRequest) (resp *v1.TakeCostResponse, err error) {
	err = q.atLease(ctx, req.GetNamespace(), req.GetQueue(), req.GetLeaseToken(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) error {
		answer, err := peer.PartitionTakeCost(ctx, &v1.PartitionTakeCostRequest{Header: h, Request: req})
		resp = answer.GetResponse()
		return err
	})
	return resp, err
}

// CorrectCost passes on what a call has really cost; see TaskService.
func (q *Queues) CorrectCost(ctx context.Context, req *v1.CorrectCostRequest) (resp *v1.CorrectCostResponse, err error) {
	err = q.atLease(ctx, req.GetNamespace(), req.GetQueue(), req.GetLeaseToken(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) error {
		answer, err := peer.PartitionCorrectCost(ctx, &v1.PartitionCorrectCostRequest{Header: h, Request: req})
		resp = answer.GetResponse()
		return err
	})
	return resp, err
}
