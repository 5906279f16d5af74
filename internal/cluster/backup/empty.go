package backup

import (
	"context"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// traces are the spaces in which queues without tasks, results or schedules have rows. A worker leaves some by merely polling.
var traces = []shard.Space{
	rows.SpaceQueues, rows.SpaceMeta, rows.SpaceClock, rows.SpaceAlarms, rows.SpaceIDs, rows.SpaceEnded, rows.SpacePasses, rows.SpaceExpiry,
	rows.SpaceClaims, rows.SpaceClaimExpiries, rows.SpaceReceipts, rows.SpaceOperations, rows.SpaceHistory, fanout.SpaceSticky,
}

// maxEmptyQueues limits the queues of a target, which stay in memory during a restore.
const maxEmptyQueues = 10_000

// checkEmpty refuses a store that has more than empty queues. It returns the result of Service.used.
func (s *Service) checkEmpty(ctx context.Context) (map[shard.BucketID][]byte, error) {
	used, err := s.used(ctx)
	for b, spaces := range used {
		if i := slices.IndexFunc(spaces, func(space byte) bool { return !slices.Contains(traces, shard.Space(space)) }); i >= 0 {
			return nil, refused("the store is not empty, and a restore overwrites nothing: %s; use nodes with new data directories and the setting "+
				"restore.wait, which keeps clients out, or bring back single queues with --queue", s.describeRows(ctx, b, shard.Space(spaces[i])))
		}
	}
	return used, err
}

// describeRows says whose rows a bucket has in a space.
func (s *Service) describeRows(ctx context.Context, b shard.BucketID, space shard.Space) string {
	what := "it has namespaces or other rows"
	_ = s.o.Router.View(ctx, b, router.CallMR, func(v *storage.View) error { // It is only for a message.
		var owner uint64
		_ = v.Scan(space, nil, nil, false, func(key, _ []byte) bool {
			owner, _ = rows.UIDOf(space, key)
			return false
		})
		return v.Scan(rows.SpaceMeta, nil, nil, false, func(key, row []byte) bool {
			if uid, _, _, ok := rows.MetaIdentity(row); ok && uid == owner {
				id, _ := routing.ParseKey(string(key))
				what = fmt.Sprintf("it has queue %q in namespace %q, with tasks, results or schedules", id.Queue, id.Namespace)
			}
			return true
		})
	})
	return what
}

// emptyQueues returns the queues of a store that passes checkEmpty, and whether it has any rows.
func (s *Service) emptyQueues(ctx context.Context) (all []*v1.StoredQueue, hasRows bool, err error) {
	used, err := s.checkEmpty(ctx)
	if err == nil {
		all, err = s.queuesIn(ctx, used, maxEmptyQueues+1, func(*v1.StoredQueue) bool { return true })
	}
	if len(all) > maxEmptyQueues {
		err = refused("the store has more than %d queues; use nodes with new data directories", maxEmptyQueues)
	}
	return all, len(used) > 0, err
}
