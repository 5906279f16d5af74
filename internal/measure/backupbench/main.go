//go:build linux

package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
)

const queue, partitions = "bench", 12

var (
	program  = flag.String("program", "bin/switchyard", "the built program")
	tasks    = flag.Int("tasks", 5_000_000, "tasks in the queue, a multiple of 1,000")
	rate     = flag.String("rate", "", "--rate of the backup, if not its default")
	location = flag.String("location", "", "where the backups go, if not beside the data")
	calm     = flag.Duration("calm", 30*time.Second, "how long adds are timed before the backup, and after it")
	restores = flag.Bool("restores", true, "also restore into one node and into three")
)

func main() {
	flag.Parse()
	dir, err := os.MkdirTemp("", "backupbench")
	if err == nil {
		err = measure(context.Background(), dir)
		_ = os.RemoveAll(dir)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func measure(ctx context.Context, dir string) error {
	c, err := start(ctx, *program, dir, 3)
	if err != nil {
		return err
	}
	defer c.stop()
	key := filepath.Join(dir, "key")
	where := []string{filepath.Join(dir, "backups"), "--key-file", key}
	if *location != "" {
		where[0] = *location
	}
	create := slices.Clone(where)
	if *rate != "" {
		create = append(create, "--rate", *rate)
	}
	for _, args := range [][]string{{"backup", "key", key}, {"queue", "create", queue, "--partitions", fmt.Sprint(partitions)}} {
		if _, _, err := c.run(args...); err != nil {
			return err
		}
	}
	sample, err := fill(ctx, c)
	if err != nil {
		return err
	}

	// The first period only lets the compactions of the filling end.
	p := &producer{c: c}
	var first backup
	var used usage
	var before int64
	rest := func() error { time.Sleep(*calm); return nil }
	for _, period := range []struct {
		name string
		do   func() error
	}{{"after filling", rest}, {"before the backup", rest}, {"during the backup", func() (err error) {
		before = int64(*tasks) + p.acknowledged.Load()
		first, used, err = c.backUp(create...)
		return err
	}}, {"after the backup", rest}} {
		times, err := p.during(ctx, period.do)
		if err != nil {
			return err
		}
		fmt.Printf("adds %s: %d, p50 %v, p99 %v, longest %v\n", period.name, len(times), times[len(times)/2], times[len(times)*99/100], times[len(times)-1])
	}
	fmt.Printf("first backup: %d tasks (%d were acknowledged when it began), %d MB of rows, %d MB written; %v\n", first.Tasks, before, first.Bytes/1e6, first.Added/1e6, used)
	if first.Tasks < before {
		return fmt.Errorf("the backup lacks %d tasks", before-first.Tasks)
	}

	// Cancellations all over the queue are the worst case for an incremental backup.
	if err := each(len(sample), func(i int) error { _, err := c.Cancel(ctx, queue, sample[i]); return err }); err != nil {
		return err
	}
	second, used, err := c.backUp(create...)
	if err != nil {
		return err
	}
	added := second.Tasks - first.Tasks + int64(len(sample))
	fmt.Printf("second backup, after %d cancellations and %d adds (%.1f %%): %.1f MB written, %.1f %% of the first; %v\n",
		len(sample), added, 100*float64(int64(len(sample))+added)/float64(first.Tasks), float64(second.Added)/1e6, 100*float64(second.Added)/float64(first.Added), used)
	if c.stop(); !*restores {
		return nil
	}
	for _, nodes := range []int{1, 3} {
		if err := restore(ctx, dir, nodes, where, second.Tasks); err != nil {
			return err
		}
	}
	return nil
}

func restore(ctx context.Context, dir string, nodes int, where []string, want int64) error {
	c, err := start(ctx, *program, dir, nodes)
	if err != nil {
		return err
	}
	defer c.stop()
	_, used, err := c.run(append([]string{"restore"}, where...)...)
	if err != nil {
		return err
	}
	got, err := c.ready(ctx)
	if fmt.Printf("restore into %d nodes: %d tasks; %v\n", nodes, got, used); err == nil && got != want {
		err = fmt.Errorf("the queue has %d tasks instead of %d", got, want)
	}
	return err
}

// newTask returns a task with 256 random hexadecimal digits, which compress to half.
func newTask() switchyard.Task {
	payload := make([]byte, 0, 256)
	for range 16 {
		payload = fmt.Appendf(payload, "%016x", rand.Uint64())
	}
	return switchyard.Task{Kind: "bench", Payload: payload}
}

// fill adds the tasks, and returns the IDs of a random 0.5 % of them.
func fill(ctx context.Context, c *cluster) (sample []string, err error) {
	const batch, sampled = 1000, 5
	sample = make([]string, *tasks/batch*sampled)
	return sample, each(*tasks/batch, func(i int) error {
		all := make([]switchyard.Task, batch)
		for i := range all {
			all[i] = newTask()
		}
		results, err := c.AddMany(ctx, queue, all)
		if err != nil {
			return err
		}
		for j, k := range rand.Perm(batch)[:sampled] {
			sample[i*sampled+j] = results[k].ID
		}
		return nil
	})
}

func each(n int, fn func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(8)
	for i := range n {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}

// producer adds 500 tasks a second, one by one, and never waits for an answer before the next is due.
type producer struct {
	c            *cluster
	acknowledged atomic.Int64
}

// during returns how long the adds took that were due while do ran, sorted.
func (p *producer) during(ctx context.Context, do func() error) (times []time.Duration, err error) {
	var g errgroup.Group
	var done atomic.Bool
	var mu sync.Mutex
	g.Go(func() error {
		defer done.Store(true)
		return do()
	})
	for due := time.Now(); !done.Load(); due = due.Add(time.Second / 500) {
		time.Sleep(time.Until(due))
		g.Go(func() error {
			if _, err := p.c.Add(ctx, queue, newTask()); err != nil {
				return err
			}
			p.acknowledged.Add(1)
			mu.Lock()
			defer mu.Unlock()
			times = append(times, time.Since(due).Round(10*time.Microsecond))
			return nil
		})
	}
	err = g.Wait()
	slices.Sort(times)
	return times, err
}
