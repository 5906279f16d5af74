package matching

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/bound"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Refusing adds at max_length. A partition counts its own tasks exactly, and reads the counts of the others from the
// store, which loads none of them. bounds_trim.go has the limits that remove tasks.

const (
	// censusLife is how long adds go by one reading of the counts.
	censusLife = 100 * time.Millisecond
	// censusTime bounds that reading. If it misses a partition, adds are not held up again for partialLife.
	censusTime, partialLife = 2 * time.Second, 10 * time.Second
)

func boundsOf(c *v1.QueueConfig) (b partition.Bounds) {
	if c.GetDropOldest() {
		b.DropAbove = c.GetMaxLength()
	} else {
		b.RefuseAt = c.GetMaxLength()
	}
	// Tasks that wait for their dead-letter queue must not be lost.
	if c.GetDeadLetterQueue() == "" {
		b.DeadCount, b.DeadAge = c.GetDeadMaxCount(), c.GetDeadMaxAge().AsDuration()
	}
	return b
}

// length lets the adds of a partition share the work for max_length.
type length struct {
	once sync.Once
	busy chan struct{} // a lock that a caller can stop waiting for
	last *census
}

func (l *length) locked(ctx context.Context, fn func() error) error {
	l.once.Do(func() { l.busy = make(chan struct{}, 1) })
	return withSemaphore(ctx, l.busy, fn)
}

// census is one reading of the counts. It never changes.
type census struct {
	counts                  map[int32]rows.Meta
	limit, others, withheld int64
	expires                 int64 // monotonic clock
}

// mayGrow reports whether the queue had more room than the partition was allowed to use.
func (c *census) mayGrow() bool { return c != nil && c.withheld > 0 }

// reserve tells an add how much room belongs to other partitions, by a census other than spent. It returns nil if
// they do not matter.
func (o *runner) reserve(ctx context.Context, a *partition.Add, spent *census) (c *census, err error) {
	bounds, limit := o.settings.Load().Bounds, int64(0)
	for i := 0; i < len(a.Items) && limit == 0 && max(bounds.RefuseAt, bounds.DropAbove) > 0; i++ {
		limit = bounds.RefusesAt(&a.Items[i])
	}
	if a.Reserved = 0; limit == 0 || o.id.Sticky != "" || o.partitionCounts().GetRead() <= 1 {
		return nil, nil
	}
	err = o.length.locked(ctx, func() error {
		if c = o.length.last; c == nil || c == spent || c.limit != limit || c.expires <= o.engine.monotonic() {
			c = o.takeCensus(limit, c)
			o.length.last = c
		}
		a.Reserved = c.others + c.withheld
		return nil
	})
	return c, err
}

func (o *runner) takeCensus(limit int64, last *census) *census {
	// The result is for all callers, so the deadline of one must not spoil it.
	counts, err := o.storedCounts(o.forwards)
	c := &census{counts: counts, limit: limit, expires: o.engine.monotonic() + int64(censusLife)}
	for n := range o.partitionCounts().GetRead() {
		if _, ok := counts[n]; !ok && last != nil {
			counts[n] = last.counts[n]
		}
		if n != o.id.Number {
			c.others += counts[n].Counts.Waiting()
		}
	}
	if err == nil {
		c.withheld = bound.Withheld(limit-c.others-counts[o.id.Number].Counts.Waiting(), o.partitionCounts().GetWrite())
	} else {
		c.expires += int64(partialLife)
	}
	return c
}

// storedCounts returns the meta rows of the queue's partitions. With an error, some are missing.
func (o *runner) storedCounts(ctx context.Context) (map[int32]rows.Meta, error) {
	ctx, cancel := context.WithTimeout(ctx, censusTime)
	defer cancel()
	all, counts := map[int32]routing.Partition{}, map[int32]rows.Meta{}
	for n := range o.partitionCounts().GetRead() {
		all[n] = o.id.Sibling(n)
	}
	var mu sync.Mutex
	return counts, eachOf(o.engine, all, func(n int32, id routing.Partition) error {
		m, _, err := o.engine.StoredMeta(ctx, id)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			counts[n] = m
		}
		return err
	})
}

func (o *runner) queueFull() *v1.ItemError {
	b := o.settings.Load().Bounds
	return reason.Item(queues.QueueFull(o.id.Queue, max(b.RefuseAt, b.DropAbove)))
}
