package queuelength

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength/lengthrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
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
	background.Lock
	last *census
}

// census is one reading of the counts. It never changes.
type census struct {
	counts                  map[int32]rows.Meta
	limit, others, withheld int64
	blocked, held           int64 // in the other partitions
	expires                 int64 // monotonic clock
}

// MayGrow reports whether the queue had more room than the partition was allowed to use.
func (c *census) MayGrow() bool { return c != nil && c.withheld > 0 }

// Reserve tells an add how much room belongs to other partitions, by a census other than spent. It returns nil if
// they do not matter.
func (svc *Service) Reserve(ctx context.Context, p background.Partition, a *partition.Add, spent *census) (c *census, err error) {
	bounds, limit := p.Settings().Bounds, int64(0)
	for i := 0; i < len(a.Items) && limit == 0 && max(bounds.RefuseAt, bounds.DropAbove) > 0; i++ {
		limit = bounds.RefusesAt(&a.Items[i])
	}
	dependents := bounds.Dependents > 0 && slices.ContainsFunc(a.Items, func(it partition.AddItem) bool { return it.Dependencies != nil })
	if a.Reserved, a.ReservedDependents, a.HeldElsewhere = 0, 0, 0; limit == 0 && !dependents || p.ID().Sticky != "" || p.Counts().GetRead() <= 1 {
		return nil, nil
	}
	err = background.State[length](p).Do(ctx, func() error {
		if c = background.State[length](p).last; c == nil || c == spent || c.limit != limit || c.expires <= svc.Monotonic() {
			c = svc.takeCensus(p, limit, c)
			background.State[length](p).last = c
		}
		a.Reserved, a.ReservedDependents, a.HeldElsewhere = c.others+c.withheld, c.blocked, c.held
		return nil
	})
	return c, err
}

func (svc *Service) takeCensus(p background.Partition, limit int64, last *census) *census {
	// The result is for all callers, so the deadline of one must not spoil it.
	counts, err := svc.storedCounts(p.Alive(), p)
	c := &census{counts: counts, limit: limit, expires: svc.Monotonic() + int64(CensusLife)}
	for n := range p.Counts().GetRead() {
		if _, ok := counts[n]; !ok && last != nil {
			counts[n] = last.counts[n]
		}
		if m := counts[n]; n != p.ID().Number {
			c.others, c.blocked, c.held = c.others+m.Length(), c.blocked+m.Blocked, c.held+m.Counts.Held-m.Blocked
		}
	}
	if own := counts[p.ID().Number]; err == nil {
		c.withheld = lengthrules.Withheld(limit-c.others-own.Length(), p.Counts().GetWrite())
	} else {
		c.expires += int64(partialLife)
	}
	return c
}

// storedCounts returns the meta rows of the queue's partitions. With an error, some are missing.
func (svc *Service) storedCounts(ctx context.Context, p background.Partition) (map[int32]rows.Meta, error) {
	ctx, cancel := context.WithTimeout(ctx, censusTime)
	defer cancel()
	counts := map[int32]rows.Meta{}
	var mu sync.Mutex
	return counts, background.Each(svc.Node, background.Siblings(p.ID(), 0, p.Counts().GetRead()), func(n int32, id routing.Partition) error {
		m, _, err := svc.StoredMeta(ctx, id)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			counts[n] = m
		}
		return err
	})
}

// QueueFull is the error of a task that max_length or max_dependents refuses.
func QueueFull(p background.Partition, a *partition.Add) *v1.ItemError {
	b, queue := p.Settings().Bounds, p.ID().Queue
	if !a.Crowded {
		return reason.Item(apierr.QueueFull(queue, max(b.RefuseAt, b.DropAbove)))
	}
	return reason.Item(reason.New(codes.ResourceExhausted, reason.QueueFull, map[string]string{"queue": queue},
		"queue %q has reached its max_dependents of %d tasks that wait for parents or members; retry when some have started, or raise the limit", queue, b.Dependents))
}
