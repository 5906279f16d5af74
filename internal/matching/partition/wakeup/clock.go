package wakeup

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// The pause between two scans starts short, because a former owner may write an alarm until it notices the change.
	firstScan, scanEvery = time.Second, time.Minute
	scanTimeout          = 5 * time.Second
	// horizon is how far ahead alarms are kept in memory. It leaves room for a scan that fails.
	horizon = 3 * scanEvery
	// tick is how often the alarms in memory are looked at. They ring up to two ticks early, so that loading is over in time.
	tick = 250 * time.Millisecond
	// maxAlarms bounds the alarms in memory. Later scans find the rest.
	maxAlarms   = 100_000
	loadsAtOnce = 32
)

// Options configure a Clock. All are required.
type Options struct {
	// Router leads to the store, whose registry must have gone through RegisterFunctions.
	Router *router.Router
	// Owns says whether a partition belongs to this node.
	Owns func(routing.Partition) bool
	// Load loads a partition. After an error it is called again.
	Load func(context.Context, routing.Partition) error
	// Now is the wall clock, in unix nanoseconds, and Monotonic a clock that is never set.
	Now, Monotonic func() int64
	Logger         *slog.Logger
}

// Clock has the alarms of one node. All methods may be called from any goroutine.
type Clock struct {
	o           Options
	rescan, set chan struct{}

	mu     sync.Mutex
	alarms map[routing.Partition]int64
}

// New returns a clock, for Run.
func New(o Options) *Clock {
	return &Clock{o: o, rescan: make(chan struct{}, 1), set: make(chan struct{}, 1), alarms: map[routing.Partition]int64{}}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Rescan says that this node may own other partitions now.
func (c *Clock) Rescan() { signal(c.rescan) }

// Set takes an alarm that the last scan may have missed, such as that of a partition that is leaving memory.
func (c *Clock) Set(a rows.Alarm) {
	if a.At > c.in(horizon) || !c.o.Owns(a.Partition) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.alarms[a.Partition]; ok && a.At < at || !ok && len(c.alarms) < maxAlarms {
		c.alarms[a.Partition] = a.At
		signal(c.set)
	}
}

// Run scans and rings until ctx ends.
func (c *Clock) Run(ctx context.Context) {
	var ringing sync.WaitGroup
	defer ringing.Wait()
	ringing.Go(func() { c.ring(ctx) })
	pause := pace.Doubling(firstScan, scanEvery)
	ahead := c.o.Now() - c.o.Monotonic()
	for ctx.Err() == nil {
		ahead = c.ringAfterStepBack(ctx, ahead)
		if err := c.scan(ctx, c.in(horizon), c.Set); err != nil && ctx.Err() == nil {
			c.o.Logger.Debug("cannot read the alarms of all partitions", "err", err)
			pause.Reset()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause.Next()):
		case <-c.rescan:
			pause.Reset()
			pace.Sleep(ctx, tick) // Changes of membership come in bursts.
		}
	}
}

// RingNow loads the partitions that are due, and has the others found in time. It is for a clock that has been advanced.
func (c *Clock) RingNow(ctx context.Context) error {
	var loads errgroup.Group
	loads.SetLimit(loadsAtOnce)
	now := c.o.Now()
	err := c.scan(ctx, now+int64(horizon), func(a rows.Alarm) {
		if a.At > now {
			c.Set(a)
		} else if c.o.Owns(a.Partition) {
			loads.Go(func() error { return c.o.Load(ctx, a.Partition) })
		}
	})
	return errors.Join(err, loads.Wait())
}

// in returns the time after d.
func (c *Clock) in(d time.Duration) int64 { return c.o.Now() + int64(d) }

// scan passes the stored alarms up to a time to found, from several goroutines.
func (c *Clock) scan(ctx context.Context, until int64, found func(rows.Alarm)) error {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	// A map call fails as a whole, and a replica set that is down must not hide the alarms of the others.
	bySet := map[string][]shard.BucketID{}
	for b := shard.BucketID(1); b <= shard.BucketID(c.o.Router.BucketCount()); b++ {
		set, _ := c.o.Router.Route(b) // Buckets without a known route form a group of their own.
		bySet[set] = append(bySet[set], b)
	}
	var g errgroup.Group
	for _, buckets := range bySet {
		g.Go(func() error { return c.read(ctx, buckets, until, found) })
	}
	return g.Wait()
}

// ringAfterStepBack loads the roots that have alarms once the wall clock has gone back, so that their schedules are planned anew.
// It returns how far the wall clock is ahead of the monotonic one, which the next call takes.
func (c *Clock) ringAfterStepBack(ctx context.Context, before int64) (ahead int64) {
	ahead = c.o.Now() - c.o.Monotonic()
	if ahead >= before-rows.ClockSlack {
		return ahead
	}
	err := c.scan(ctx, rows.Never, func(a rows.Alarm) {
		if a.Partition.IsRoot() {
			c.Set(rows.Alarm{At: c.o.Now(), Partition: a.Partition})
		}
	})
	if err != nil {
		return before
	}
	return ahead
}

func (c *Clock) read(ctx context.Context, buckets []shard.BucketID, until int64, found func(rows.Alarm)) error {
	results, err := c.o.Router.MapCallRO(ctx, buckets, fnRead, binary.BigEndian.AppendUint64(nil, uint64(until)))
	for _, result := range results {
		for r := (rows.Reader{Rest: result}); len(r.Rest) > 0; {
			a, err := rows.DecodeAlarm(r.Bytes(int(r.U16())))
			if err != nil {
				return err
			}
			found(a)
		}
	}
	return err
}

func (c *Clock) ring(ctx context.Context) {
	var loads errgroup.Group
	loads.SetLimit(loadsAtOnce)
	defer func() { _ = loads.Wait() }() // no task returns an error
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.set:
		}
		// This also limits how often a partition that keeps failing is loaded.
		if !pace.Sleep(ctx, tick) {
			return
		}
		for _, id := range c.takeDue(c.in(2 * tick)) {
			loads.Go(func() error {
				if err := c.o.Load(ctx, id); err != nil && ctx.Err() == nil {
					c.o.Logger.Debug("cannot load a partition for its alarm", "partition", id.String(), "err", err)
					c.Set(rows.Alarm{At: c.in(firstScan), Partition: id})
				}
				return nil
			})
		}
	}
}

// takeDue removes the alarms up to a time, and asks for another tick if any are left.
func (c *Clock) takeDue(until int64) (due []routing.Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, at := range c.alarms {
		if at <= until {
			due = append(due, id)
			delete(c.alarms, id)
		}
	}
	if len(c.alarms) > 0 {
		signal(c.set)
	}
	return due
}
