package spread

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// samples returns queues with one partition each, in the buckets from 1 on.
func samples(rates ...float64) (all []Sample) {
	for i, rate := range rates {
		b := shard.BucketID(i + 1)
		all = append(all, Sample{Name: fmt.Sprint(b), Queue: Queue{b}, Rates: map[shard.BucketID]float64{b: rate}})
	}
	return all
}

func TestTracker_ranksTheBusyQueues(t *testing.T) {
	var tracker Tracker
	var now time.Time
	for _, step := range []struct {
		what  string
		after time.Duration
		rates []float64
		want  []Queue
	}{
		{"one sample is not enough", 0, []float64{20, 30, 4, 9000}, nil},
		{"a trickle and a single burst do not count", time.Minute, []float64{20, 30, 4, 0}, []Queue{{2}, {1}}},
		{"fluctuations keep the ranks", time.Minute, []float64{39, 6}, []Queue{{2}, {1}}},
		{"so does a pause", retention / 2, nil, []Queue{{2}, {1}}},
		{"a much higher rate changes them", time.Minute, []float64{100}, []Queue{{1}, {2}}},
		{"a quiet queue is forgotten", retention / 2, []float64{1, 1}, []Queue{{1}}},
	} {
		now = now.Add(step.after)
		require.Equal(t, step.want, tracker.Observe(now, samples(step.rates...)).Queues, step.what)
	}
}

func TestTracker_averagesFollowTheLoad(t *testing.T) {
	var tracker Tracker
	var load Load
	for range 10 {
		load = tracker.Observe(time.Time{}, samples(100, 1))
	}
	require.InDeltaMapValues(t, map[shard.BucketID]float64{1: 100}, load.Rates, 1)
	for range 20 {
		load = tracker.Observe(time.Time{}, nil)
	}
	require.Empty(t, load.Rates)
}

func TestTracker_keepsTheBusiestWithinItsLimits(t *testing.T) {
	for partitions, want := range map[int]int{1: maxQueues, 64: maxPartitions / 64} {
		var rates []float64
		for i := range maxQueues + 10 {
			rates = append(rates, float64(BusyRate+i))
		}
		all := samples(rates...)
		for i := range all {
			all[i].Queue = append(all[i].Queue, make(Queue, partitions-1)...)
		}
		var tracker Tracker
		tracker.Observe(time.Time{}, all)
		busy := tracker.Observe(time.Time{}, all).Queues
		require.Len(t, busy, want)
		require.Len(t, tracker.queues, want)
		require.EqualValues(t, len(all), busy[0][0])
	}
}
