package trim

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/bound"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Refusing adds at max_length. A partition counts its own tasks exactly, and reads the counts of the others from the
// store, which loads none of them.

const (
	// CensusLife is how long adds go by one reading of the counts.
	CensusLife = 100 * time.Millisecond
	// censusTime bounds that reading. If it misses a partition, adds are not held up again for partialLife.
	censusTime, partialLife = 2 * time.Second, 10 * time.Second
)

// length lets the adds of a partition share the work for max_length.
type length struct {
	job.Lock
	last *census
}

// census is one reading of the counts. It never changes.
type census struct {
	counts                  map[int32]rows.Meta
	limit, others, withheld int64
	expires                 int64 // monotonic clock
}

// MayGrow reports whether the queue had more room than the partition was allowed to use.
func (c *census) MayGrow() bool { return c != nil && c.withheld > 0 }

// Reserve tells an add how much room belongs to other partitions, by a census other than spent. It returns nil if
// they do not matter.
func (svc *Service) Reserve(ctx context.Context, p job.Partition, a *partition.Add, spent *census) (c *census, err error) {
	bounds, limit := p.Settings().Bounds, int64(0)
	for i := 0; i < len(a.Items) && limit == 0 && max(bounds.RefuseAt, bounds.DropAbove) > 0; i++ {
		limit = bounds.RefusesAt(&a.Items[i])
	}
	if a.Reserved = 0; limit == 0 || p.ID().Sticky != "" || p.Counts().GetRead() <= 1 {
		return nil, nil
	}
	err = job.State[length](p).Do(ctx, func() error {
		if c = job.State[length](p).last; c == nil || c == spent || c.limit != limit || c.expires <= svc.Monotonic() {
			c = svc.takeCensus(p, limit, c)
			job.State[length](p).last = c
		}
		a.Reserved = c.others + c.withheld
		return nil
	})
	return c, err
}

func (svc *Service) takeCensus(p job.Partition, limit int64, last *census) *census {
	// The result is for all callers, so the deadline of one must not spoil it.
	counts, err := svc.storedCounts(p.Alive(), p)
	c := &census{counts: counts, limit: limit, expires: svc.Monotonic() + int64(CensusLife)}
	for n := range p.Counts().GetRead() {
		if _, ok := counts[n]; !ok && last != nil {
			counts[n] = last.counts[n]
		}
		if n != p.ID().Number {
			c.others += counts[n].Counts.Waiting()
		}
	}
	if err == nil {
		c.withheld = bound.Withheld(limit-c.others-counts[p.ID().Number].Counts.Waiting(), p.Counts().GetWrite())
	} else {
		c.expires += int64(partialLife)
	}
	return c
}

// storedCounts returns the meta rows of the queue's partitions. With an error, some are missing.
func (svc *Service) storedCounts(ctx context.Context, p job.Partition) (map[int32]rows.Meta, error) {
	ctx, cancel := context.WithTimeout(ctx, censusTime)
	defer cancel()
	counts := map[int32]rows.Meta{}
	var mu sync.Mutex
	return counts, job.Each(svc.Node, job.Siblings(p.ID(), 0, p.Counts().GetRead()), func(n int32, id routing.Partition) error {
		m, _, err := svc.StoredMeta(ctx, id)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			counts[n] = m
		}
		return err
	})
}

// QueueFull is the error of a task that max_length refuses.
func QueueFull(p job.Partition) *v1.ItemError {
	b := p.Settings().Bounds
	return reason.Item(queues.QueueFull(p.ID().Queue, max(b.RefuseAt, b.DropAbove)))
}
