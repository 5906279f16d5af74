package rebalancer

import (
	"context"
	"log/slog"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/spread"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Queues tells a rebalancer where the load is. All methods may be called from any goroutine.
type Queues interface {
	// Sample returns the load since the last call. It waits a few seconds at most.
	Sample(ctx context.Context) ([]spread.Sample, error)
	// Route returns the replica set that was last known to have a bucket. It does not wait.
	Route(shard.BucketID) (string, error)
}

// trackLoad keeps r.load up to date until ctx ends, and signals busier when there are more busy queues. It runs beside the
// rounds, which can take long, and also while rebalancing is off, for LoadBySet.
func (r *Rebalancer) trackLoad(ctx context.Context, busier chan<- struct{}) {
	var tracker spread.Tracker
	for pace.Sleep(ctx, r.o.Idle) {
		load := r.sample(ctx, &tracker)
		before := r.load.Swap(&load)
		if len(load.Queues) > len(before.Queues) {
			select {
			case busier <- struct{}{}:
			default:
			}
		}
	}
}

func (r *Rebalancer) sample(ctx context.Context, tracker *spread.Tracker) spread.Load {
	if here, _ := r.here(); !here || len(r.o.Store.Known()) < 2 {
		*tracker = spread.Tracker{}
		return spread.Load{}
	}
	samples, err := r.o.Queues.Sample(ctx)
	if err != nil {
		r.log.LogAttrs(ctx, slog.LevelDebug, "cannot sample the load of queues", slog.Any("err", err))
		return spread.Load{Queues: r.load.Load().Queues}
	}
	return tracker.Observe(time.Now(), samples)
}

// LoadBySet returns the recent adds and deliveries per second in busy queues. Only the active rebalancer knows them.
func (r *Rebalancer) LoadBySet() map[string]float64 {
	sums := map[string]float64{}
	for b, rate := range r.load.Load().Rates {
		set, err := r.o.Queues.Route(b)
		if err != nil {
			return nil
		}
		sums[set] += rate
	}
	return sums
}
