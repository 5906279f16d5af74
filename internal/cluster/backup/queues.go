package backup

import (
	"cmp"
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// pausedBy is who has paused the queues of a restore.
const pausedBy = "switchyard restore"

// queuesIn returns up to limit of the queues in all namespaces for which wanted is true. used is the result of Service.used.
func (s *Service) queuesIn(ctx context.Context, used map[shard.BucketID][]byte, limit int, wanted func(*v1.StoredQueue) bool) (all []*v1.QueueName, err error) {
	for b, spaces := range used {
		if !slices.Contains(spaces, byte(rows.SpaceQueues)) {
			continue
		}
		some, err := queues.ViewRows(ctx, s.o.Router, b, router.CallMR, func(v *storage.View) (some []*v1.QueueName, err error) {
			err = v.Scan(rows.SpaceQueues, nil, nil, false, func(_, row []byte) bool {
				if q, err := queues.DecodeRow(row); err == nil && wanted(q) && len(all)+len(some) < limit {
					some = append(some, &v1.QueueName{Namespace: q.GetNamespace(), Queue: q.GetName()})
				}
				return len(all)+len(some) < limit
			})
			return some, err
		})
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	slices.SortFunc(all, func(a, b *v1.QueueName) int {
		return cmp.Or(cmp.Compare(a.GetNamespace(), b.GetNamespace()), cmp.Compare(a.GetQueue(), b.GetQueue()))
	})
	return all, nil
}

// resumeAtOnce is how many queues one call resumes.
const resumeAtOnce = 200

func (s *Service) ResumeRestored(ctx context.Context, _ *v1.ResumeRestoredRequest) (*v1.ResumeRestoredResponse, error) {
	if err := s.Ready(); err != nil {
		return nil, err
	}
	used, err := s.used(ctx)
	if err != nil {
		return nil, admin.UserError(err)
	}
	paused, err := s.queuesIn(ctx, used, resumeAtOnce, func(q *v1.StoredQueue) bool { return q.GetPausedBy() == pausedBy && !q.GetDeleting() })
	for _, q := range paused {
		if err == nil {
			_, err = s.o.Queues.ResumeQueue(ctx, &v1.ResumeQueueRequest{Namespace: q.GetNamespace(), Queue: q.GetQueue()})
		}
	}
	return &v1.ResumeRestoredResponse{Queues: paused}, admin.UserError(err)
}
