package rebalancer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/spread"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// fakeQueues puts a load on the buckets of a fakeStore.
type fakeQueues struct {
	store   *fakeStore
	queues  []spread.Queue
	rate    func() float64 // of each partition of the next queue
	samples atomic.Int64
}

// twelvePartitions returns a queue with a steady load in the first twelve buckets.
func twelvePartitions(f *fakeStore) *fakeQueues {
	return &fakeQueues{store: f, queues: []spread.Queue{{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}}, rate: func() float64 { return 10 }}
}

func (q *fakeQueues) Sample(context.Context) (all []spread.Sample, _ error) {
	q.samples.Add(1)
	for i, queue := range q.queues {
		s := spread.Sample{Name: fmt.Sprint(i), Queue: queue, Rates: map[shard.BucketID]float64{}}
		rate := q.rate()
		for _, b := range queue {
			s.Rates[b] += rate
		}
		all = append(all, s)
	}
	return all, nil
}

func (q *fakeQueues) Route(id shard.BucketID) (string, error) {
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	for name, buckets := range q.store.buckets {
		if slices.ContainsFunc(buckets, func(b Bucket) bool { return b.ID == id }) {
			return name, nil
		}
	}
	return "", &shard.Error{Code: shard.NoRouteToBucket, Bucket: id}
}

func (q *fakeQueues) expect(t *testing.T, want map[string]int) {
	t.Helper()
	got := map[string]int{}
	for _, b := range q.queues[0] {
		name, err := q.Route(b)
		require.NoError(t, err)
		got[name]++
	}
	require.Equal(t, want, got)
}

func TestRebalancer_exchangesBusyBucketsForIdleOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := cluster(set("a", 1, 1005, 0), set("b", 1, 995, 0), set("c", 1, 1000, 0))
		q := twelvePartitions(f)
		r := run(t, f, Options{Queues: q})
		time.Sleep(2*defaultIdle + time.Second)
		q.expect(t, map[string]int{"a": 4, "b": 4, "c": 4})
		expect(t, f, "a 1005, b 995, c 1000")
		require.Equal(t, Idle, r.Status().Phase)
		require.Equal(t, 16, r.Status().Moved)
	})
}

func TestRebalancer_spreadsQueuesToANewSetWithoutExtraMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := cluster(set("a", 1, 150, 0), set("b", 1, 150, 0), set("c", 0, 0, 0))
		q := twelvePartitions(f)
		r := run(t, f, Options{Queues: q})
		time.Sleep(time.Minute)
		q.expect(t, map[string]int{"a": 6, "b": 6})
		f.change(func() { f.sets["c"].Weight = 1 })
		time.Sleep(time.Second)
		q.expect(t, map[string]int{"a": 4, "b": 4, "c": 4})
		expect(t, f, "a 100, b 100, c 100")
		require.Equal(t, 100, r.Status().Moved)
	})
}

func TestRebalancer_onlyReportsTheLoadWhileItMayNotMoveBuckets(t *testing.T) {
	for name, prevent := range map[string]func(*Set){
		"off":    func(s *Set) { s.Off = true },
		"locked": func(s *Set) { s.Locked = true },
		"silent": func(s *Set) { s.Err = errors.New("timeout") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := cluster(set("a", 1, 50, 0), set("b", 1, 50, 0))
				prevent(f.sets["b"])
				q := twelvePartitions(f)
				r := run(t, f, Options{Queues: q})
				time.Sleep(5 * time.Minute)
				require.InDeltaMapValues(t, map[string]float64{"a": 120}, r.LoadBySet(), 1)
				f.change(func() { *f.sets["b"] = set("b", 1, 50, 0) })
				time.Sleep(time.Second)
				require.InDeltaMapValues(t, map[string]float64{"a": 60, "b": 60}, r.LoadBySet(), 1)
			})
		})
	}
}

func TestRebalancer_samplesNothingWithOneSetOrOnOtherNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for own, f := range map[string]*fakeStore{"a": cluster(set("a", 1, 50, 0)), "b": cluster(set("a", 1, 50, 0), set("b", 1, 50, 0))} {
			q := twelvePartitions(f)
			run(t, f, Options{Queues: q, ReplicaSet: own})
			time.Sleep(time.Minute)
			require.Zero(t, q.samples.Load())
		}
	})
}

func TestRebalancer_recoversFromEitherHalfOfAnExchangeFailing(t *testing.T) {
	for _, broken := range []string{"a", "b"} {
		bubble.Test(t, func(t *testing.T) {
			f := cluster(set("a", 1, 50, 0), set("b", 1, 50, 0))
			f.fail = func(source, _ string, _ int) error {
				if source == broken {
					return errors.New("no room")
				}
				return nil
			}
			q := twelvePartitions(f)
			r := run(t, f, Options{Queues: q})
			time.Sleep(5 * spreadRetry)
			require.Contains(t, r.log.String(), "cannot spread")
			if broken == "a" {
				require.LessOrEqual(t, r.Status().Failed, 5)
				expect(t, f, "a 50, b 50")
			}
			f.change(func() { f.fail = nil })
			time.Sleep(time.Second)
			q.expect(t, map[string]int{"a": 6, "b": 6})
			expect(t, f, "a 50, b 50")
		})
	}
}

func TestRebalancer_reachesItsTargetsAndRestsUnderAFluctuatingLoad(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for seed := range uint64(60) {
		bubble.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			sets := []Set{set("a", 1, 20, 0)}
			buckets := 20
			for i := range 1 + random.IntN(4) {
				s := set(fmt.Sprint("b", i), float64(random.IntN(4)), random.IntN(20), random.IntN(3))
				s.Locked = random.IntN(8) == 0
				buckets += s.Counts[shard.Active]
				sets = append(sets, s)
			}
			f := cluster(sets...)
			q := &fakeQueues{store: f, rate: func() float64 { return []float64{0, 1, 60, 80, 100}[random.IntN(5)] }}
			for range 1 + random.IntN(8) {
				queue := make(spread.Queue, 1+random.IntN(12))
				for i := range queue {
					queue[i] = shard.BucketID(1 + random.IntN(buckets))
				}
				q.queues = append(q.queues, queue)
			}
			run(t, f, Options{Queues: q})
			time.Sleep(4 * time.Minute)
			f.change(func() { f.sets["a"].Weight = 0.5 + float64(seed%4) })
			time.Sleep(2 * time.Minute)
			_, before, _ := f.numbers()
			time.Sleep(10 * time.Minute)
			_, after, _ := f.numbers()
			require.Equal(t, before, after, "seed %d", seed)
			sets, err := f.Sets(t.Context())
			require.NoError(t, err)
			target, err := Target(sets)
			require.NoError(t, err)
			require.Zero(t, Imbalance(sets, target), "seed %d", seed)
		})
	}
}
