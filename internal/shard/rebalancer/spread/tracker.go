package spread

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

const (
	// BusyRate is the adds and deliveries per second that make a queue busy, once two samples have reached it.
	BusyRate = 5
	// retention is how long a queue is tracked after it last reached BusyRate.
	retention = time.Hour
	// maxQueues and maxPartitions limit what is tracked. The lowest ranks are dropped.
	maxQueues     = 1000
	maxPartitions = 16384
	// negligibleRate is the rate below which a bucket's average is dropped.
	negligibleRate = 0.001
)

// Queue has the bucket of each partition of a queue that takes new tasks.
type Queue []shard.BucketID

// Sample is the recent load of a queue.
type Sample struct {
	// Name is unique in the cluster.
	Name  string
	Queue Queue
	// Rates has the adds and deliveries per second.
	Rates map[shard.BucketID]float64
}

// Load is what a Tracker has found. It must not be changed.
type Load struct {
	// Queues are the busy ones, the busiest first.
	Queues []Queue
	// Rates has the moving averages of their adds and deliveries per second.
	Rates map[shard.BucketID]float64
}

// Buckets returns the buckets of the busy queues.
func (l Load) Buckets() map[shard.BucketID]bool {
	busy := map[shard.BucketID]bool{}
	for _, q := range l.Queues {
		for _, b := range q {
			busy[b] = true
		}
	}
	return busy
}

// Tracker finds the busy queues. The zero value is ready for use. It is not safe for concurrent use.
type Tracker struct {
	queues map[string]*tracked
	rates  map[shard.BucketID]float64
}

type tracked struct {
	name  string
	queue Queue
	// peak gives the rank. It changes only when the rate doubles it, so that similar queues do not trade ranks.
	peak    float64
	busy    bool
	expires time.Time
}

// Observe takes the next samples, one for each queue that is not idle.
func (t *Tracker) Observe(now time.Time, samples []Sample) Load {
	if t.queues == nil {
		t.queues = map[string]*tracked{}
	}
	maps.DeleteFunc(t.queues, func(_ string, q *tracked) bool { return now.After(q.expires) })
	rates := map[shard.BucketID]float64{}
	for b, rate := range t.rates {
		if rate > negligibleRate {
			rates[b] = rate / 2
		}
	}
	for _, s := range samples {
		if t.track(now, s) {
			for b, rate := range s.Rates {
				rates[b] += rate / 2
			}
		}
	}
	t.rates = rates
	return Load{Queues: t.rank(), Rates: rates}
}

// track records a sample, and reports whether its queue is busy.
func (t *Tracker) track(now time.Time, s Sample) bool {
	total := 0.0
	for _, rate := range s.Rates {
		total += rate
	}
	q, known := t.queues[s.Name]
	if !known {
		q = &tracked{name: s.Name}
	}
	q.queue = s.Queue
	if total < BusyRate {
		return q.busy
	}
	t.queues[s.Name] = q
	q.busy = known
	q.expires = now.Add(retention)
	if total > 2*q.peak {
		q.peak = total
	}
	return q.busy
}

// rank returns the busy queues in order, and drops those beyond the limits.
func (t *Tracker) rank() (busy []Queue) {
	all := slices.SortedFunc(maps.Values(t.queues), func(a, b *tracked) int {
		return cmp.Or(cmp.Compare(b.peak, a.peak), cmp.Compare(a.name, b.name))
	})
	partitions := 0
	for i, q := range all {
		partitions += len(q.queue)
		if i >= maxQueues || partitions > maxPartitions {
			delete(t.queues, q.name)
		} else if q.busy {
			busy = append(busy, q.queue)
		}
	}
	return busy
}
