package rebalancer

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/spread"
)

// spreadRetry is the wait after an attempt to spread queues that has moved nothing. Each attempt lists all buckets.
const spreadRetry = time.Minute

// futileAttempt is such an attempt. It is repeated sooner if the skew or the cluster changes.
type futileAttempt struct {
	skew    int
	changed <-chan struct{}
	at      time.Time
}

// spreadQueues moves buckets to spread the busy queues, and reports whether any have moved. target is as in planExchange.
func (r *Rebalancer) spreadQueues(ctx context.Context, changed <-chan struct{}, sets []Set, target []int) bool {
	layout, ok := r.layout(sets)
	if !ok {
		return false
	}
	skew := spread.Skew(layout)
	if skew == 0 || (skew == r.futile.skew && changed == r.futile.changed && time.Since(r.futile.at) < spreadRetry) {
		return false
	}
	moved, err := r.exchange(ctx, changed, layout, sets, target)
	r.futile = futileAttempt{}
	if passing(err) || ctx.Err() != nil {
		return moved > 0
	}
	if err != nil {
		r.log.LogAttrs(ctx, slog.LevelWarn, "cannot spread the partitions of busy queues; retrying", slog.Any("err", err))
	}
	if moved == 0 {
		r.futile = futileAttempt{skew, changed, time.Now()}
	}
	return moved > 0
}

// layout locates the busy queues without any call. It fails if the place of a bucket is not known.
func (r *Rebalancer) layout(sets []Set) (l spread.Layout, ok bool) {
	l = spread.Layout{Load: *r.load.Load(), Buckets: map[shard.BucketID]spread.Bucket{}}
	for _, s := range sets {
		l.Sets = append(l.Sets, spread.Set{Weight: s.Weight, Locked: s.Locked})
	}
	for b := range l.Load.Buckets() {
		name, err := r.o.Queues.Route(b)
		i := slices.IndexFunc(sets, func(s Set) bool { return s.Name == name })
		if err != nil || i < 0 {
			return l, false
		}
		l.Buckets[b] = spread.Bucket{Set: i}
	}
	return l, true
}

// exchange plans and carries out one exchange, and returns how many busy buckets have moved.
func (r *Rebalancer) exchange(ctx context.Context, changed <-chan struct{}, l spread.Layout, sets []Set, target []int) (moved int, err error) {
	movable := make([][]Bucket, len(sets))
	for i := range sets {
		movable[i], err = r.movable(ctx, &sets[i])
		if err != nil {
			return 0, err
		}
	}
	x := planExchange(l, sets, movable, target)
	want := countBuckets(x.busy)
	if want == 0 {
		return 0, nil
	}
	r.begin(sets, want+countBuckets(x.idle), target != nil)
	r.log.LogAttrs(ctx, slog.LevelInfo, "spreading the partitions of busy queues", slog.Int("buckets", want))
	moved, err = r.carryOut(ctx, changed, newSchedule(r.settings.Load().limits, x.busy))
	if moved < want {
		// The idle buckets no longer match. The difference is an imbalance like any other.
		return moved, err
	}
	_, err = r.carryOut(ctx, changed, newSchedule(r.settings.Load().limits, x.idle))
	return moved, err
}
