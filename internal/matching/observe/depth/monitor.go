package depth

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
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
	// Counted is called after each measurement. Optional.
	Counted func(Counts)
	// Queues is how many queues with tasks are shown by name. The others, those with the fewest tasks, are summed up.
	Queues int
	// Pause is about the time between two measurements, shorter at first. Default 30 seconds.
	Pause time.Duration
	// Many is the number of queues from which on only those that have changed are read. Default 2000.
	Many int
	// Clock is the wall clock; nil for the machine's.
	Clock *clustertime.Clock
	// Logger; default slog.Default().
	Logger *slog.Logger
}

// Monitor measures the queues of a cluster, and shows them as a prometheus.Collector. All methods may be called from
// any goroutine.
type Monitor struct {
	o Options
	// last is the last measurement, or nil if there is none or another node measures.
	last atomic.Pointer[measurement]
	// recount says that the next measurement must read everything.
	recount atomic.Bool

	// These belong to Run. countedAt is when all queues were last read.
	census    *census
	countedAt time.Time
	journals  map[string]followed // by replica set
	unpaid    int                 // the cost since the last pause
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
	if o.Many <= 0 {
		o.Many = manyQueues
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return &Monitor{o: o}
}

// Recount says that the store may have rows that no node has written.
func (m *Monitor) Recount() { m.recount.Store(true) }

const (
	// costPerSecond bounds the work: with more queues, a measurement takes longer, but not more of the processor. The
	// unit is a row that is read.
	costPerSecond = 100_000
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
			m.census = nil
			pause.Reset()
			pace.Sleep(ctx, first)
			continue
		}
		if err := m.Measure(ctx); err != nil && ctx.Err() == nil {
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

// Measure makes one measurement. It must not be called while another one is under way.
func (m *Monitor) Measure(ctx context.Context) error {
	began := m.o.Clock.Now()
	c, err := m.update(ctx, began)
	if err != nil {
		return err
	}
	m.census = c
	if last := m.last.Load(); last != nil && !c.changed {
		m.last.Store(&measurement{last.summary, began})
	} else {
		m.last.Store(&measurement{c.summary(m.o.Queues), began})
	}
	if m.o.Counted != nil {
		m.o.Counted(Counts{began, c})
	}
	if len(c.ownerless) > 0 {
		m.o.Load(ctx, c.ownerless)
	}
	return nil
}

// update returns the last census with what has changed since, or a new one.
func (m *Monitor) update(ctx context.Context, now time.Time) (*census, error) {
	c := m.census
	m.census = nil // After an error it is incomplete.
	// This comes before any row is read, so that the next call names all writes that the reads may miss.
	keys, known := m.changed(ctx)
	if recount := m.recount.Swap(false); c != nil && known && !recount && now.Sub(m.countedAt).Abs() < recountEvery {
		if ok, err := m.follow(ctx, c, keys, now); ok || err != nil {
			return c, err
		}
	}
	c, m.countedAt = &census{changed: true}, now
	empty := m.emptyBuckets(ctx)
	for b := shard.BucketID(1); b <= shard.BucketID(m.o.Router.BucketCount()); b++ {
		if empty[b] {
			continue
		}
		for start, first := []byte(nil), true; first || len(start) > 0; first = false {
			var err error
			// A replica may be a moment behind, but it does not have to ask the others whether it is the master.
			if start, err = m.page(ctx, c, b, router.CallRE, readArgs(now.UnixNano(), costOfPage, start), costOfBucket); err != nil {
				return nil, err
			}
		}
	}
	if ids := c.stranded(); len(ids) > 0 {
		m.o.Reclaim(ctx, ids)
		m.Recount() // to see whether that has worked
	}
	return c, ctx.Err()
}

// page adds a page to a census, and returns where the next one begins. cost is that of the call without its rows.
func (m *Monitor) page(ctx context.Context, c *census, b shard.BucketID, mode router.Mode, args []byte, cost int) (next []byte, err error) {
	result, err := m.o.Router.Call(ctx, b, mode, fnRead, args)
	if err != nil && ctx.Err() == nil {
		// During an upgrade, the member may not know keptVersion. Alerts need the other numbers all the same.
		result, err = m.o.Router.Call(ctx, b, mode, fnRead, append([]byte{readVersion}, args[1:]...))
	}
	if err != nil {
		return nil, err
	}
	rows, next, err := c.page(result)
	if m.unpaid += cost + rows; m.unpaid >= costOfTurn {
		pace.Sleep(ctx, time.Duration(m.unpaid)*time.Second/costPerSecond)
		m.unpaid = 0
	}
	return next, err
}
