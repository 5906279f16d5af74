package spread

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

const (
	// maxMoves limits a plan. The next one continues the work.
	maxMoves = 64
	// epsilon absorbs the rounding error of a share.
	epsilon = 1e-9
)

// Set is a replica set.
type Set struct {
	Weight float64
	// Locked leaves the set and its partitions out.
	Locked bool
	// Room is how many more buckets of busy queues it can take.
	Room int
}

// Bucket describes a bucket of a busy queue.
type Bucket struct {
	// Set is an index into Layout.Sets.
	Set     int
	Movable bool
	Bytes   int64
}

// Layout says where the busy queues are.
type Layout struct {
	Load Load
	Sets []Set
	// Buckets has all buckets of Load.Queues.
	Buckets map[shard.BucketID]Bucket
}

// Move takes a bucket from one set to another. They are indexes into Layout.Sets.
type Move struct {
	Bucket   shard.BucketID
	From, To int
}

// Skew measures how unevenly the queues are spread. It is 0 if each set has its share of each, rounded up or down.
func Skew(l Layout) (skew int) {
	for _, q := range l.Load.Queues {
		skew += l.tally(q).skew()
	}
	return skew
}

// Plan returns moves that spread the queues more evenly, at most one for a bucket.
func Plan(l Layout) (moves []Move) {
	p := newPlanner(l)
	for rank := range l.Load.Queues {
		for len(moves) < maxMoves && p.tallies[rank].skew() > 0 {
			m, ok := p.best(rank)
			if !ok {
				break
			}
			p.apply(m)
			moves = append(moves, m)
		}
	}
	return moves
}

// tally compares the partitions of one queue with the share of each set.
type tally []share

type share struct{ has, least, most int }

func (l Layout) tally(q Queue) tally {
	t := make(tally, len(l.Sets))
	partitions := 0.0
	for _, b := range q {
		if set := l.Buckets[b].Set; !l.Sets[set].Locked {
			t[set].has++
			partitions++
		}
	}
	weights := 0.0
	for _, s := range l.Sets {
		if s.receives() {
			weights += s.Weight
		}
	}
	for i, s := range l.Sets {
		if s.receives() {
			exact := partitions * (s.Weight / weights)
			t[i].least = int(exact + epsilon)
			t[i].most = int(math.Ceil(exact - epsilon))
		}
	}
	return t
}

func (s Set) receives() bool { return !s.Locked && s.Weight > 0 }

// skewWith returns the skew after adding n partitions. It is a square, so that a shortage that pins cause is shared too.
func (s share) skewWith(n int) int {
	off := max(s.has+n-s.most, s.least-s.has-n, 0)
	return off * off
}

func (t tally) skew() (sum int) {
	for _, s := range t {
		sum += s.skewWith(0)
	}
	return sum
}

// gain returns by how much the skew falls if n partitions move.
func (t tally) gain(m Move, n int) int {
	return t[m.From].skewWith(0) - t[m.From].skewWith(-n) + t[m.To].skewWith(0) - t[m.To].skewWith(n)
}

// planner is a layout after the moves so far.
type planner struct {
	Layout
	tallies    []tally                        // by rank
	partitions map[shard.BucketID]map[int]int // how many a bucket has, by the rank of their queue
	rates      []float64                      // by set
}

func newPlanner(l Layout) *planner {
	l.Sets = slices.Clone(l.Sets)
	l.Buckets = maps.Clone(l.Buckets)
	p := &planner{Layout: l, partitions: map[shard.BucketID]map[int]int{}, rates: make([]float64, len(l.Sets))}
	for rank, q := range l.Load.Queues {
		p.tallies = append(p.tallies, l.tally(q))
		for _, b := range q {
			if p.partitions[b] == nil {
				p.partitions[b] = map[int]int{}
				p.rates[l.Buckets[b].Set] += l.Load.Rates[b]
			}
			p.partitions[b][rank]++
		}
	}
	return p
}

// best chooses a move for a queue, if one helps it.
func (p *planner) best(rank int) (best Move, found bool) {
	bestGain := 0
	for _, id := range p.Load.Queues[rank] {
		b := p.Buckets[id]
		if !b.Movable || p.Sets[b.Set].Locked {
			continue
		}
		for to, s := range p.Sets {
			if to == b.Set || !s.receives() || s.Room <= 0 {
				continue
			}
			m := Move{id, b.Set, to}
			gain, ok := p.gain(m, rank)
			if ok && (!found || gain > bestGain || (gain == bestGain && p.compare(m, best) < 0)) {
				best = m
				bestGain = gain
				found = true
			}
		}
	}
	return best, found
}

// gain returns what all queues gain from a move, and whether it may be made for the queue of a rank.
func (p *planner) gain(m Move, rank int) (sum int, ok bool) {
	for other, n := range p.partitions[m.Bucket] {
		gain := p.tallies[other].gain(m, n)
		if (other == rank && gain <= 0) || (other < rank && gain < 0) {
			return 0, false
		}
		sum += gain
	}
	return sum, true
}

// compare prefers a quiet destination, then a busy source, then a small bucket.
func (p *planner) compare(a, b Move) int {
	load := func(set int) float64 { return p.rates[set] / max(p.Sets[set].Weight, epsilon) }
	return cmp.Or(
		cmp.Compare(load(a.To), load(b.To)),
		cmp.Compare(load(b.From), load(a.From)),
		cmp.Compare(p.Buckets[a.Bucket].Bytes, p.Buckets[b.Bucket].Bytes),
	)
}

func (p *planner) apply(m Move) {
	for rank, n := range p.partitions[m.Bucket] {
		p.tallies[rank][m.From].has -= n
		p.tallies[rank][m.To].has += n
	}
	p.Sets[m.From].Room++
	p.Sets[m.To].Room--
	p.rates[m.From] -= p.Load.Rates[m.Bucket]
	p.rates[m.To] += p.Load.Rates[m.Bucket]
	p.Buckets[m.Bucket] = Bucket{Set: m.To}
}
