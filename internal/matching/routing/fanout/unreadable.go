package fanout

import (
	"context"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// UnreadableCount adds up the tasks that the steps of a call have found to be search.Unreadable.
type UnreadableCount struct {
	n     int64
	known bool
}

// NewUnreadableCount begins the count of a call. Nothing is counted for one that does not look into payloads.
func (q *Queues) NewUnreadableCount(looksIntoPayloads bool) UnreadableCount {
	return UnreadableCount{known: looksIntoPayloads && q.countsUnreadable()}
}

func (q *Queues) countsUnreadable() bool { return q.level.Level() >= feature.Sixth }

// Add takes the result of a step. A single step that has not counted makes the sum unknown.
func (c *UnreadableCount) Add(n int64, counted bool) {
	c.n += n
	c.known = c.known && counted
}

// Proto returns the sum, or nil if it is unknown.
func (c *UnreadableCount) Proto() *int64 {
	if !c.known {
		return nil
	}
	return new(c.n)
}

// callFirstKnown calls the first of some read functions that the storage node has, and returns its name. A node that has yet to
// be upgraded lacks the newer ones.
func (q *Queues) callFirstKnown(ctx context.Context, id routing.Partition, fns []string, args []byte) (answer []byte, fn string, err error) {
	for _, fn = range fns {
		answer, err = q.router.Call(ctx, q.BucketOf(id), router.CallMR, fn, args)
		if !errors.Is(err, shard.FunctionNotFound) {
			break
		}
	}
	return answer, fn, err
}
