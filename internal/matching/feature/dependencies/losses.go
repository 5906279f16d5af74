package dependencies

import (
	"context"
	"maps"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// catchUpTime is how long a redrive waits for losses in all. A task that hears of one later dies again, and can be redriven again.
const catchUpTime = 2 * time.Second

// CatchUp lets dead tasks hear of the parents that were removed before their redrive. It serves one call in one partition.
type CatchUp struct {
	svc     *Service
	id      routing.Partition
	left    time.Duration
	awaited map[routing.Partition]bool
}

// CatchUp returns the CatchUp for a call that begins now. It leaves the call at least half of its time.
func (svc *Service) CatchUp(ctx context.Context, id routing.Partition) *CatchUp {
	c := &CatchUp{svc: svc, id: id, left: catchUpTime, awaited: map[routing.Partition]bool{}}
	if deadline, ok := ctx.Deadline(); ok {
		c.left = min(c.left, time.Until(deadline)/2)
	}
	return c
}

// Sources returns the partitions to await before some tasks are redriven. A nil CatchUp has none.
func (c *CatchUp) Sources(v rows.View, uid uint64, tasks []rows.StoredTask) (sources map[routing.Partition]bool, err error) {
	if c == nil || c.left <= 0 {
		return nil, nil
	}
	sources = map[routing.Partition]bool{}
	for i := 0; i < len(tasks) && err == nil; i++ {
		err = dependrules.ParentPartitions(v, uid, &tasks[i], func(queue string, partition int32) {
			if id := routing.Root(c.id.Namespace, queue).Sibling(partition); !c.awaited[id] {
				sources[id] = true
			}
		})
	}
	return sources, err
}

// Await returns when the losses of these partitions have arrived, or the time is up. The tasks must then be looked up again.
// A source that cannot be read does not fail the redrive.
func (c *CatchUp) Await(ctx context.Context, sources map[routing.Partition]bool) {
	defer func(start time.Time) { c.left -= time.Since(start) }(time.Now())
	ctx, cancel := context.WithTimeout(ctx, c.left)
	defer cancel()
	maps.Copy(c.awaited, sources)
	_ = background.Each(c.svc.Node, maps.All(sources), func(source routing.Partition, _ bool) error {
		losses := dependrules.Losses{To: c.id}
		pause := pace.Doubling(time.Millisecond, postponedPause)
		for {
			next, err := views.Stored(ctx, c.svc.Queues, source, func(v *storage.View, uid uint64) (dependrules.Losses, error) {
				m, err := views.Meta(v, source)
				if err != nil {
					return losses, err
				}
				return losses.Look(dependrules.Site{View: v, UID: uid, NextSeq: m.NextSeq}, background.PageRows, background.PageBytes)
			})
			if losses = next; err != nil || !losses.Pending || !pause.Sleep(ctx) {
				return nil
			}
		}
	})
}
