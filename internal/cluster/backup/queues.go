package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Who has paused the queues of a restore.
const pausedBy, frozenBy = "switchyard restore", "switchyard restore --frozen"

// queuesIn returns up to limit of the queues in all namespaces for which wanted is true. used is the result of Service.used.
func (s *Service) queuesIn(ctx context.Context, used map[shard.BucketID][]byte, limit int, wanted func(*v1.StoredQueue) bool) (all []*v1.StoredQueue, err error) {
	for b, spaces := range used {
		if !slices.Contains(spaces, byte(rows.SpaceQueues)) {
			continue
		}
		some, err := views.Rows(ctx, s.o.Router, b, router.CallMR, func(v *storage.View) (some []*v1.StoredQueue, err error) {
			err = v.Scan(rows.SpaceQueues, nil, nil, false, func(_, row []byte) bool {
				if q, err := queuerow.Decode(row); err == nil && wanted(q) && len(all)+len(some) < limit {
					some = append(some, q)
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
	slices.SortFunc(all, func(a, b *v1.StoredQueue) int {
		return cmp.Or(cmp.Compare(a.GetNamespace(), b.GetNamespace()), cmp.Compare(a.GetName(), b.GetName()))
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
	ours := func(q *v1.StoredQueue) bool { return q.GetPausedBy() == pausedBy || q.GetPausedBy() == frozenBy }
	resp := &v1.ResumeRestoredResponse{}
	// Queues that stay paused are not listed, and a response without any would end the caller's loop.
	for len(resp.Queues) == 0 {
		some, err := s.queuesIn(ctx, used, resumeAtOnce, func(q *v1.StoredQueue) bool { return (ours(q) || q.GetFrozenAt() != 0) && !q.GetDeleting() })
		for i := 0; i < len(some) && err == nil; i++ {
			if q := some[i]; ours(q) {
				_, err = s.o.Queues.ResumeQueue(ctx, &v1.ResumeQueueRequest{Namespace: q.GetNamespace(), Queue: q.GetName()})
				resp.Queues = append(resp.Queues, &v1.QueueName{Namespace: q.GetNamespace(), Queue: q.GetName()})
			} else {
				err = s.o.Queues.Thaw(ctx, q.GetNamespace(), q.GetName())
			}
		}
		if err != nil || len(some) == 0 {
			return resp, admin.UserError(err)
		}
	}
	return resp, nil
}

func (s *Service) RestoreTasks(ctx context.Context, req *v1.RestoreTasksRequest) (*v1.RestoreTasksResponse, error) {
	bad := func(name string) bool { return name == "" || len(name) > maxText || strings.ContainsAny(name, ":\x00") }
	if bad(req.GetNamespace()) || bad(req.GetQueue()) || bad(req.GetBackup()) || req.GetOffset() < 0 || len(req.GetTasks()) > MaxRestoredTasks {
		return nil, invalid("the request needs a namespace, a queue, a backup, an offset from 0 on, and at most %d tasks", MaxRestoredTasks)
	}
	if err := cmp.Or(s.Ready(), frontend.Require(s.o.Level, feature.RestoreOptions)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*callTime)
	defer cancel()
	resp, err := s.o.Queues.RestoreTasks(ctx, req)
	return resp, admin.UserError(err)
}
