package spread

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// oneQueue returns a layout with so many partitions on each set. Their buckets are numbered from 1.
func oneQueue(weights []float64, partitions []int) Layout {
	l := Layout{Load: Load{Queues: []Queue{nil}}, Buckets: map[shard.BucketID]Bucket{}}
	for set, n := range partitions {
		l.Sets = append(l.Sets, Set{Weight: weights[set], Room: 1000})
		for range n {
			id := shard.BucketID(len(l.Buckets) + 1)
			l.Buckets[id] = Bucket{Set: set, Movable: true}
			l.Load.Queues[0] = append(l.Load.Queues[0], id)
		}
	}
	return l
}

func countBySet(l Layout, q Queue) []int {
	counts := make([]int, len(l.Sets))
	for _, b := range q {
		counts[l.Buckets[b].Set]++
	}
	return counts
}

func skews(l Layout) (all []int) {
	for _, q := range l.Load.Queues {
		all = append(all, l.tally(q).skew())
	}
	return all
}

// converge carries out plans until one is empty, and checks each move.
func converge(t *testing.T, l Layout) (moved int) {
	t.Helper()
	for moves := Plan(l); len(moves) > 0; moves = Plan(l) {
		require.LessOrEqual(t, len(moves), maxMoves)
		seen := map[shard.BucketID]bool{}
		for _, m := range moves {
			require.False(t, seen[m.Bucket], "a bucket moves twice")
			require.Equal(t, Bucket{Set: m.From, Movable: true}, l.Buckets[m.Bucket])
			require.False(t, l.Sets[m.From].Locked || l.Sets[m.To].Locked)
			require.Positive(t, l.Sets[m.To].Weight)
			require.Positive(t, l.Sets[m.To].Room)
			before := skews(l)
			seen[m.Bucket] = true
			l.Buckets[m.Bucket] = Bucket{Set: m.To, Movable: true}
			l.Sets[m.From].Room++
			l.Sets[m.To].Room--
			require.Negative(t, slices.Compare(skews(l), before), "the busiest queue that a move affects must gain")
		}
		moved += len(moves)
	}
	return moved
}

func TestPlan_spreadsAQueueWithTheFewestMoves(t *testing.T) {
	equal := []float64{1, 1, 1}
	for name, c := range map[string]struct {
		weights    []float64
		from, want []int
		change     func(*Layout)
	}{
		"twelve on three":    {equal, []int{2, 9, 1}, []int{4, 4, 4}, nil},
		"no set is unused":   {equal, []int{2, 2, 0}, []int{1, 2, 1}, nil},
		"several plans":      {equal, []int{300, 0, 0}, []int{100, 100, 100}, nil},
		"weights":            {[]float64{0.1, 0.2, 0.3}, []int{4, 4, 4}, []int{2, 4, 6}, nil},
		"a draining set":     {[]float64{1, 0, 1}, []int{4, 4, 4}, []int{6, 0, 6}, nil},
		"a single partition": {[]float64{1, 9}, []int{1, 0}, []int{1, 0}, nil},
		"a lock":             {equal, []int{8, 4, 0}, []int{8, 2, 2}, func(l *Layout) { l.Sets[0].Locked = true }},
		"little room":        {equal, []int{11, 0, 0}, []int{5, 5, 1}, func(l *Layout) { l.Sets[2].Room = 1 }},
		"pins": {equal, []int{8, 4, 0}, []int{8, 2, 2}, func(l *Layout) {
			for id := range shard.BucketID(8) {
				l.Buckets[id+1] = Bucket{}
			}
		}},
		"the quieter set first": {equal, []int{2, 0, 0}, []int{1, 0, 1}, func(l *Layout) {
			l.Buckets[9] = Bucket{Set: 1, Movable: true}
			l.Load.Queues = append(l.Load.Queues, Queue{9})
			l.Load.Rates = map[shard.BucketID]float64{9: 100}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			l := oneQueue(c.weights, c.from)
			if c.change != nil {
				c.change(&l)
			}
			fewest := 0
			for i := range c.want {
				fewest += max(c.want[i]-c.from[i], 0)
			}
			require.Equal(t, fewest, converge(t, l))
			require.Equal(t, c.want, countBySet(l, l.Load.Queues[0]))
		})
	}
}

func TestPlan_movesTheSmallerBucket(t *testing.T) {
	l := oneQueue([]float64{1, 1}, []int{2, 0})
	l.Buckets[1] = Bucket{Movable: true, Bytes: 1 << 30}
	require.Equal(t, []Move{{Bucket: 2, From: 0, To: 1}}, Plan(l))
}

func TestPlan_favoursTheBusierQueuesIfNotAllCanBeSpread(t *testing.T) {
	l := oneQueue([]float64{1, 1}, []int{2, 1})
	l.Load.Queues = []Queue{{1, 2}, {2, 3}, {1, 3}}
	converge(t, l)
	require.Equal(t, []int{0, 0, 2}, skews(l))
}

func TestPlan_givesEachSetItsShareOfAnyQueue(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		weights := []float64{1}
		partitions := []int{random.IntN(20)}
		sum := 1.0
		for i := range 1 + random.IntN(6) {
			weights = append(weights, float64(random.IntN(5))/3)
			partitions = append(partitions, random.IntN(10))
			sum += weights[i+1]
		}
		l := oneQueue(weights, partitions)
		converge(t, l)
		for set, n := range countBySet(l, l.Load.Queues[0]) {
			require.InDelta(t, float64(len(l.Buckets))*weights[set]/sum, n, 0.999, "seed %d", seed)
		}
	}
}

func TestPlan_convergesWithSharedBucketsAndThenIgnoresTheRates(t *testing.T) {
	moved := 0
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := Layout{Load: Load{Rates: map[shard.BucketID]float64{}}, Buckets: map[shard.BucketID]Bucket{}}
		for range 2 + random.IntN(5) {
			l.Sets = append(l.Sets, Set{Weight: float64(random.IntN(4)), Locked: random.IntN(8) == 0, Room: random.IntN(12) - 1})
		}
		for range 1 + random.IntN(10) {
			q := make(Queue, 1+random.IntN(16))
			for i := range q {
				q[i] = shard.BucketID(1 + random.IntN(40))
				l.Buckets[q[i]] = Bucket{Set: random.IntN(len(l.Sets)), Movable: random.IntN(8) > 0}
			}
			l.Load.Queues = append(l.Load.Queues, q)
		}
		moved += converge(t, l)
		for id := range shard.BucketID(40) {
			l.Load.Rates[id+1] = 1000 * random.Float64()
		}
		require.Empty(t, Plan(l), "seed %d", seed)
	}
	require.Greater(t, moved, 1000)
}
