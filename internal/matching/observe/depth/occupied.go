package depth

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnOccupied is a set function without arguments. Its result has a byte for each bucket: 1 if that has a queue or a partition.
const fnOccupied = "matching.depth.occupied"

func occupied(views []*storage.View, _ []byte) ([]byte, error) {
	found := make([]byte, len(views))
	for i, v := range views {
		for _, space := range []shard.Space{rows.SpaceQueues, rows.SpaceMeta} {
			err := v.Scan(space, nil, []byte{0xff}, false, func(_, _ []byte) bool {
				found[i] = 1
				return false
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}

// emptyBuckets returns buckets that need not be read, with one request per replica set. After an error, as from a member
// of an earlier release, it returns none.
func (m *Monitor) emptyBuckets(ctx context.Context) map[shard.BucketID]bool {
	empty := map[shard.BucketID]bool{}
	parts, _ := m.o.Router.Map(ctx, router.Map{Mode: router.CallRE, Function: fnOccupied, Together: true})
	for _, p := range parts {
		for i, b := range p.Buckets {
			empty[b] = len(p.Result) == len(p.Buckets) && p.Result[i] == 0
		}
	}
	return empty
}
