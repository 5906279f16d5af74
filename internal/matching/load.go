package matching

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// sampledPartitions limits the answer to SampleLoad.
	sampledPartitions = 4096
	// shortestSample keeps the first few tasks of a partition from looking like a high rate.
	shortestSample = 10 * time.Second
)

// loadSample is a partition's Status.Traffic at the last SampleLoad.
type loadSample struct {
	mu      sync.Mutex
	traffic int64
	at      int64 // on the monotonic clock; at first, when the partition was loaded
}

// advance takes the next sample, and returns the rate since the last.
func (s *loadSample) advance(now, traffic int64) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	rate := float64(traffic-s.traffic) / max(time.Duration(now-s.at), shortestSample).Seconds()
	s.traffic = traffic
	s.at = now
	return rate
}

// SampleLoad reads counters only, so it wakes no partition.
func (e *Engine) SampleLoad(context.Context, *v1.SampleLoadRequest) (*v1.SampleLoadResponse, error) {
	var all []*v1.SampleLoadResponse_Partition
	now := e.Monotonic()
	for _, r := range e.All() {
		id := r.ID()
		rate := r.Host.(*host).sample.advance(now, r.Status.Traffic.Load())
		if rate > 0 && id.Sticky == "" {
			all = append(all, &v1.SampleLoadResponse_Partition{
				Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, WritePartitions: r.Counts().GetWrite(), Rate: rate,
			})
		}
	}
	slices.SortFunc(all, func(a, b *v1.SampleLoadResponse_Partition) int { return cmp.Compare(b.Rate, a.Rate) })
	return &v1.SampleLoadResponse{Partitions: all[:min(len(all), sampledPartitions)]}, nil
}
