package eviction

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const (
	// settleTime is how long it may take until the space of removed rows is free.
	settleTime = 2 * time.Minute
	// futileShare is the part of a shortage below which all history together makes no difference, and stays.
	futileShare = 10
	// leastShare is the part of a shortage below which a round is not worth its reads.
	leastShare = 16
)

// size is the history of a partition that may be evicted.
type size struct {
	id    routing.Partition
	bytes int64
}

// cut says how much of it stays.
type cut struct {
	size
	keep int64
}

// plan returns the cuts that remove so many bytes. It shortens the largest queues to one size, and a queue's partitions in
// proportion, so that they all reach back about equally far.
func plan(sizes []size, bytes int64) (cuts []cut) {
	queues := map[routing.Partition]int64{}
	for _, s := range sizes {
		queues[s.queue()] += s.bytes
	}
	limit := limitFor(slices.Collect(maps.Values(queues)), bytes)
	for _, s := range sizes {
		if whole := queues[s.queue()]; whole > limit {
			cuts = append(cuts, cut{s, int64(float64(s.bytes) * float64(limit) / float64(whole))})
		}
	}
	return cuts
}

func (s size) queue() routing.Partition { return routing.Root(s.id.Namespace, s.id.Queue) }

// limitFor returns the largest size to which the queues can be shortened to remove so many bytes, or 0.
func limitFor(queues []int64, bytes int64) int64 {
	slices.SortFunc(queues, func(a, b int64) int { return cmp.Compare(b, a) })
	var sum int64
	for i, q := range queues {
		sum += q
		limit := (sum - bytes) / int64(i+1)
		if i+1 == len(queues) || limit >= queues[i+1] {
			return max(limit, 0)
		}
	}
	return 0
}

// futile reports whether the history is far too small to make up for a shortage, which then has another cause.
func futile(sizes []size, shortage int64) bool {
	var sum int64
	for _, s := range sizes {
		sum += s.bytes
	}
	return sum < shortage/futileShare
}

// ledger has the recent rounds of a replica set. Their space is not free yet, so the shortage still includes it.
type ledger struct{ rounds []round }

type round struct {
	at    time.Time
	bytes int64
}

// note records that so many bytes of a shortage have been dealt with.
func (l *ledger) note(bytes int64, now time.Time) { l.rounds = append(l.rounds, round{now, bytes}) }

// owed returns how much of a shortage is left to deal with.
func (l *ledger) owed(shortage int64, now time.Time) int64 {
	l.rounds = slices.DeleteFunc(l.rounds, func(r round) bool { return now.Sub(r.at) >= settleTime })
	owed := shortage
	for _, r := range l.rounds {
		owed -= r.bytes
	}
	if owed <= shortage/leastShare {
		return 0
	}
	return owed
}
