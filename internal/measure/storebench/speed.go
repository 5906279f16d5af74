package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	manyCallers   = 64
	rowsPerBucket = 3
	valueSize     = 256
)

// speed measures replica sets of one and of three.
type speed struct {
	time, slowSync time.Duration
	rounds         int
	only, profile  string
}

func (s *speed) flags(f *flag.FlagSet) {
	f.DurationVar(&s.time, "time", 3*time.Second, "how long each measurement takes")
	f.DurationVar(&s.slowSync, "slow-sync", 0, "time added to each sync of a log; with 20ms, the latency of a put shows how many syncs it waits for")
	f.IntVar(&s.rounds, "rounds", 3, "how often each is made; the best and the median are shown")
	f.StringVar(&s.only, "only", "", "measure only the lines of the table with this `prefix`, such as \"3 put\" or \"3 put 64\"")
	f.StringVar(&s.profile, "profile", "", "`directory` for profiles of the processor's time of all processes")
}

func (s *speed) run(ctx context.Context, in setup) error {
	if s.time <= 0 || s.rounds < 1 {
		return fmt.Errorf("time and rounds must be more than none")
	}
	fmt.Printf("| members | calls of kv, values of %d bytes | callers | calls/s, median (best) | p50 | p99 |\n|---|---|---|---|---|---|\n", valueSize)
	for _, size := range []int{1, 3} {
		if !strings.HasPrefix(s.only, fmt.Sprint(size)) && s.only != "" {
			continue
		}
		if err := s.of(ctx, filepath.Join(in.dir, fmt.Sprint(size)), size); err != nil {
			return fmt.Errorf("a replica set of %d: %w", size, err)
		}
	}
	return nil
}

// randomRow is one of those that fill writes into the buckets of a set.
func randomRow() (shard.BucketID, int) {
	return shard.BucketID(rand.IntN(buckets) + 1), rand.IntN(rowsPerBucket)
}

func (s *speed) of(ctx context.Context, dir string, size int) error {
	if s.profile != "" {
		stop, err := startProfile(filepath.Join(s.profile, fmt.Sprintf("router-of-%d.cpu", size)))
		if err != nil {
			return err
		}
		defer stop()
	}
	g, err := startSet(ctx, dir, size, s.profile, "-slow-sync", s.slowSync.String())
	if err != nil {
		return err
	}
	defer g.close()
	if err := fill(ctx, g.router, 1, buckets, rowsPerBucket, valueSize); err != nil {
		return err
	}
	value := make([]byte, valueSize)
	getIn := func(mode router.Mode) func() error {
		return func() error { b, row := randomRow(); return get(context.Background(), g.router, mode, b, row) }
	}
	calls := map[string]func() error{
		"put":         func() error { b, row := randomRow(); return put(context.Background(), g.router, b, row, value) },
		"get":         getIn(router.CallRO),
		"replica-get": getIn(router.CallRE),
		"leased-get":  getIn(router.CallLR),
	}
	names := []string{"put", "get"}
	if size > 1 {
		names = append(names, "replica-get", "leased-get")
	}
	// The first puts make connections, and the files of the log grow.
	if _, err := measure(ctx, manyCallers, time.Second, calls["put"]); err != nil {
		return err
	}
	for _, callers := range []int{manyCallers, 1} {
		for _, name := range names {
			if s.only != "" && !strings.HasPrefix(fmt.Sprintf("%d %s %d", size, name, callers), s.only) {
				continue
			}
			all := make([]window, s.rounds)
			for i := range all {
				if all[i], err = measure(ctx, callers, s.time, calls[name]); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
			slices.SortFunc(all, func(a, b window) int { return cmp.Compare(a.rate, b.rate) })
			mid := all[(len(all)-1)/2]
			fmt.Printf("| %d | %s | %d | %.0f (%.0f) | %v | %v |\n", size, name, callers, mid.rate, all[len(all)-1].rate,
				mid.quantile(0.5).Round(10*time.Microsecond), mid.quantile(0.99).Round(10*time.Microsecond))
		}
	}
	return nil
}

// measure makes calls from so many callers for some time. None may fail.
func measure(ctx context.Context, n int, d time.Duration, do func() error) (window, error) {
	l := callers(n, do)
	err := sleep(ctx, d)
	l.end()
	w := l.between(l.start, time.Now())
	return w, cmp.Or(err, w.err)
}
