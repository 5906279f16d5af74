package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// mapReduce measures the ways to count the rows of all buckets of two replica sets, at rest and under moves.
type mapReduce struct {
	members, buckets, rows int
	each                   time.Duration
}

func (o *mapReduce) flags(f *flag.FlagSet) {
	f.IntVar(&o.members, "members", 3, "members of each replica set")
	f.IntVar(&o.buckets, "buckets", 3000, "buckets of the cluster")
	f.IntVar(&o.rows, "rows", 10, "rows in each bucket")
	f.DurationVar(&o.each, "time", 3*time.Second, "how long each way is measured, at rest and again under moves")
}

type scanner interface {
	Scan(space storage.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error
}

func countRows[T scanner](buckets []T, _ []byte) ([]byte, error) {
	n := uint64(0)
	for _, b := range buckets {
		if err := b.Scan(storage.SpaceKV, nil, nil, false, func(_, _ []byte) bool { n++; return true }); err != nil {
			return nil, err
		}
	}
	return binary.BigEndian.AppendUint64(nil, n), nil
}

func countBucket[T scanner](bucket T, _ []byte) ([]byte, error) { return countRows([]T{bucket}, nil) }

func counters() *storage.Registry {
	r := storage.NewRegistry()
	r.RegisterRead("read", countBucket)
	r.RegisterSetRead("read set", countRows)
	r.Register("write", countBucket)
	r.RegisterSet("write set", countRows)
	return r
}

func (o *mapReduce) run(ctx context.Context, in setup) error {
	if o.members < 1 || o.buckets < 2 || o.rows < 0 || o.each <= 0 {
		return errors.New("members must be at least 1, buckets at least 2, rows at least 0, the time above 0")
	}
	c, err := in.startLocal(ctx, localsets.Options{Members: o.members, Buckets: uint32(o.buckets), Functions: counters})
	if err != nil {
		return err
	}
	defer c.close()
	var even []shard.BucketID
	for b := 2; b <= o.buckets; b += 2 {
		even = append(even, shard.BucketID(b))
	}
	for list := range slices.Chunk(even, 100) {
		if err := sendAll(ctx, c.router, "b", list...); err != nil {
			return err
		}
	}
	if err := fill(ctx, c.router, 1, shard.BucketID(o.buckets), o.rows, 100); err != nil {
		return err
	}
	mapped := func(m router.Map) func() ([]router.Part, error) {
		return func() ([]router.Part, error) { return c.router.Map(ctx, m) }
	}
	fmt.Printf("%d buckets of %d rows on two sets of %d\n\n", o.buckets, o.rows, o.members)
	fmt.Println("| way | p50 ms | p50 ms under moves | longest ms under moves | moves/s |\n|---|---|---|---|---|")
	for _, way := range []struct {
		name  string
		count func() ([]router.Part, error)
	}{
		{"a read per bucket, 32 at a time", func() ([]router.Part, error) { return readEach(ctx, c.router) }},
		{"MapRead", mapped(router.Map{Mode: router.CallMR, Function: "read"})},
		{"MapReadSets", mapped(router.Map{Mode: router.CallMR, Function: "read set", Together: true})},
		{"MapCall, a log entry per bucket", mapped(router.Map{Mode: router.CallRW, Function: "write"})},
		{"MapCallSets", mapped(router.Map{Mode: router.CallRW, Function: "write set", Together: true})},
	} {
		rest, err := o.repeat(way.count)
		if err != nil {
			return err
		}
		stop := shuttle(ctx, c.router)
		busy, err := o.repeat(way.count)
		rate, failed := stop()
		if err := errors.Join(err, failed); err != nil {
			return err
		}
		fmt.Printf("| %s | %s | %s | %s | %.1f |\n", way.name, ms(rest[len(rest)/2]), ms(busy[len(busy)/2]), ms(busy[len(busy)-1]), rate)
	}
	return nil
}

// repeat counts again and again, checks each total, and returns the times in ascending order.
func (o *mapReduce) repeat(count func() ([]router.Part, error)) (times []time.Duration, _ error) {
	for end := time.Now().Add(o.each); len(times) == 0 || time.Now().Before(end); {
		began := time.Now()
		parts, err := count()
		if err != nil {
			return nil, err
		}
		total := 0
		for _, p := range parts {
			total += int(binary.BigEndian.Uint64(p.Result))
		}
		if times = append(times, time.Since(began)); total != o.buckets*o.rows {
			return nil, fmt.Errorf("counted %d of %d rows", total, o.buckets*o.rows)
		}
	}
	slices.Sort(times)
	return times, nil
}

// readEach is map-reduce without a map call.
func readEach(ctx context.Context, r *router.Router) ([]router.Part, error) {
	parts := make([]router.Part, r.BucketCount())
	var g errgroup.Group
	g.SetLimit(32)
	for i := range parts {
		g.Go(func() (err error) {
			parts[i].Result, err = r.Call(ctx, shard.BucketID(i+1), router.CallMR, "read", nil)
			return err
		})
	}
	return parts, g.Wait()
}

// shuttle moves bucket 1 back and forth until stop is called, which returns the moves per second.
func shuttle(ctx context.Context, r *router.Router) (stop func() (float64, error)) {
	var stopped atomic.Bool
	var g errgroup.Group
	n, began := 0, time.Now()
	g.Go(func() (err error) {
		for ; err == nil && !stopped.Load(); n += 2 {
			err = errors.Join(sendAll(ctx, r, "b", 1), sendAll(ctx, r, "a", 1))
		}
		return err
	})
	return func() (float64, error) {
		stopped.Store(true)
		err := g.Wait()
		return float64(n) / time.Since(began).Seconds(), err
	}
}

func sendAll(ctx context.Context, r *router.Router, to string, buckets ...shard.BucketID) error {
	failed, err := r.SendBuckets(ctx, buckets, to)
	return cmp.Or(err, errors.Join(slices.Collect(maps.Values(failed))...))
}
