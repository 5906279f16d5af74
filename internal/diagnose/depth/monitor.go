package depth

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Options configure a Monitor.
type Options struct {
	// Router leads to the store. Its storages must have been opened with a registry that went through
	// RegisterFunctions. Required.
	Router *router.Router
	// Chosen reports whether this node is the one that measures. It must be fast. Required.
	Chosen func() bool
	// Load is called after a measurement that found partitions without an owner that have leases or expired tasks. Required.
	Load func(context.Context, []routing.Partition)
	// Reclaim is called with the last partition of each queue whose row does not seem to know it. Buckets are read at
	// different times, so it has to look again. Required.
	Reclaim func(context.Context, []routing.Partition)
	// Counted is called after each measurement, with when it began and all queues. Optional.
	Counted func(time.Time, iter.Seq[Count])
	// Queues is how many queues with tasks are shown by name. The others, those with the fewest tasks, are summed up.
	Queues int
	// Pause is about the time between two measurements, shorter at first. Default 30 seconds.
	Pause time.Duration
	// Logger; default slog.Default().
	Logger *slog.Logger
}

// Monitor measures the queues of a cluster, and shows them as a prometheus.Collector. All methods may be called from
// any goroutine.
type Monitor struct {
	o Options
	// last is the last measurement, or nil if there is none or another node measures.
	last atomic.Pointer[measurement]
}

type measurement struct {
	summary
	at time.Time // when it began
}

// New returns a monitor, for Run.
func New(o Options) *Monitor {
	if o.Pause <= 0 {
		o.Pause = 30 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return &Monitor{o: o}
}

const (
	// costPerSecond bounds the work: with more queues, a measurement takes longer, but not more of the processor. The
	// unit is a row that is read.
	costPerSecond = 20_000
	// costOfBucket is what a bucket costs besides its rows.
	costOfBucket = 10
	// costOfPage bounds the work of one call.
	costOfPage = 5000
	// costOfTurn is how much is done between two pauses.
	costOfTurn = 400
	// lookAgain is how often a node checks whether it has been chosen.
	lookAgain = time.Second
)

// Run measures until ctx ends, whenever this node is the chosen one.
func (m *Monitor) Run(ctx context.Context) {
	// A node that has just been chosen may have begun before the store was there, or before the queues were.
	first := min(lookAgain, m.o.Pause)
	pause := pace.Doubling(first, m.o.Pause)
	for ctx.Err() == nil {
		if !m.o.Chosen() {
			m.last.Store(nil)
			pause.Reset()
			pace.Sleep(ctx, first)
			continue
		}
		began := time.Now()
		if c, err := m.measure(ctx, began); err == nil {
			if ids := c.stranded(); len(ids) > 0 {
				m.o.Reclaim(ctx, ids)
			}
			m.last.Store(&measurement{c.summary(m.o.Queues), began})
			if m.o.Counted != nil {
				m.o.Counted(began, c.counts(began))
			}
			if len(c.ownerless) > 0 {
				m.o.Load(ctx, c.ownerless)
			}
		} else if ctx.Err() == nil {
			// The last measurement stays, and the metrics show that it is old.
			m.o.Logger.Debug("cannot count the tasks of all queues", "err", err)
			// The missing buckets may come back from a backup, which should be noticed soon.
			pause.Reset()
		}
		for end := m.endOf(pause.Next()); m.o.Chosen(); {
			if left := time.Until(end); left <= 0 || !pace.Sleep(ctx, min(left, lookAgain)) {
				break
			}
		}
	}
}

// endOf returns the end of a pause that begins now. A full pause ends at the nearest multiple of its length on the wall
// clock, so that a measurement begins as each minute ends, and the history of queues has their state at that moment.
func (m *Monitor) endOf(pause time.Duration) time.Time {
	now := time.Now()
	if pause == m.o.Pause {
		pause = now.Add(pause).Round(pause).Sub(now)
	}
	return now.Add(pause)
}

// measure reads all buckets.
func (m *Monitor) measure(ctx context.Context, now time.Time) (*census, error) {
	c := &census{}
	cost := 0
	for b := shard.BucketID(1); b <= shard.BucketID(m.o.Router.BucketCount()); b++ {
		cost += costOfBucket
		for start := []byte(nil); ; {
			// A replica may be a moment behind, but it does not have to ask the others whether it is the master.
			result, err := m.o.Router.Call(ctx, b, router.CallRE, fnRead, readArgs(now.UnixNano(), costOfPage, start))
			if err != nil {
				return nil, err
			}
			more, next, err := c.page(result)
			if err != nil {
				return nil, err
			}
			if cost += more; cost >= costOfTurn {
				pace.Sleep(ctx, time.Duration(cost)*time.Second/costPerSecond)
				cost = 0
			}
			if start = next; len(start) == 0 {
				break
			}
		}
	}
	return c, ctx.Err()
}
