package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/outbox"
)

type order struct{ Text string }

func (order) Kind() string { return "ship" }

var anOrder = order{strings.Repeat("x", 256-len(`{"Text":""}`))}

func (r *rig) add(ctx context.Context, tx pgx.Tx) (id string, err error) {
	payload, _ := json.Marshal(anOrder)
	added, err := outbox.Add(ctx, r.client, tx, "q", switchyard.Task{Kind: anOrder.Kind(), Payload: payload, JSON: true})
	return added.ID, err
}

// commit makes transactions for a time, and returns their rate. If there are ticks, each takes one.
func (r *rig) commit(ctx context.Context, callers int, d time.Duration, ticks <-chan time.Time, add func(pgx.Tx) error) (float64, error) {
	var all errgroup.Group
	var n atomic.Int64
	start := time.Now()
	for range callers {
		all.Go(func() (err error) {
			for ; err == nil && time.Since(start) < d; n.Add(1) {
				if ticks != nil {
					<-ticks
				}
				err = pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) error {
					_, err := tx.Exec(ctx, "INSERT INTO orders DEFAULT VALUES")
					return errors.Join(err, add(tx))
				})
			}
			return err
		})
	}
	err := all.Wait()
	return float64(n.Load()) / time.Since(start).Seconds(), err
}

func (r *rig) transactions(ctx context.Context) error {
	driver := riverpgxv5.New(r.pool)
	quiet := slog.New(slog.DiscardHandler)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: quiet})
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	peer, err := river.NewClient(driver, &river.Config{Logger: quiet})
	if err != nil {
		return err
	}
	adds := [2]func(pgx.Tx) error{
		func(tx pgx.Tx) error { _, err := r.add(ctx, tx); return err },
		func(tx pgx.Tx) error { _, err := peer.InsertTx(ctx, tx, anOrder, nil); return err },
	}
	for _, callers := range []int{1, 16} {
		var rates [2][]float64
		for i := range 6 {
			rate, err := r.commit(ctx, callers, 3*time.Second, nil, adds[i%2])
			if err != nil {
				return err
			}
			rates[i%2] = append(rates[i%2], rate)
		}
		fmt.Printf("transactions/s, %d at a time: Switchyard %.0f %.0f, River %.0f %.0f\n", callers, median(rates[0]), rates[0], median(rates[1]), rates[1])
	}
	return nil
}

func (r *rig) backlog(ctx context.Context) error {
	const n = 200_000
	for _, age := range []string{"0s", "1h"} {
		payload, _ := json.Marshal(anOrder)
		if _, err := r.pool.Exec(ctx, fmt.Sprintf(`ALTER TABLE switchyard_outbox.tasks ALTER created_at SET DEFAULT now() - interval '%s';
			SELECT count(switchyard_outbox.add('q', 'ship', '%s', '{"namespace": "default", "jsonBytes": true}')) FROM generate_series(1, %d)`, age, payload, n)); err != nil {
			return err
		}
		start := time.Now()
		relay, err := r.relay(ctx)
		if err != nil {
			return err
		}
		for last := int64(1); last != 0 && err == nil && relay.Running(); time.Sleep(20 * time.Millisecond) {
			err = r.pool.QueryRow(ctx, "SELECT coalesce(max(seq), 0) FROM switchyard_outbox.tasks").Scan(&last)
		}
		took := time.Since(start)
		relay.Kill()
		if purged, failed := r.client.Queues().Purge(ctx, "q", false); err != nil || purged != n {
			return errors.Join(err, failed, fmt.Errorf("%d tasks have arrived: %s", purged, relay.Tail()))
		}
		usage := relay.State().SysUsage().(*syscall.Rusage)
		fmt.Printf("backlog, %s old: %.0f rows/s in %.0f MB\n", age, n/took.Seconds(), float64(usage.Maxrss)*1024/1e6)
	}
	return nil
}

func (r *rig) latency(ctx context.Context) error {
	const window = 10 * time.Second
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for range 2 {
		relay, err := r.relay(ctx)
		if err != nil {
			return err
		}
		defer relay.Kill()
	}
	var mu sync.Mutex
	var waits []float64
	commits := map[string]time.Time{}
	worker := switchyard.NewWorker(r.client, "q", switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		mu.Lock()
		defer mu.Unlock()
		waits = append(waits, 1000*time.Since(commits[job.ID]).Seconds())
		delete(commits, job.ID)
		return nil
	}), switchyard.WorkerOptions{Concurrency: 32})
	ended := make(chan error, 1)
	go func() { ended <- worker.Run(ctx) }()
	load := func(name string, d time.Duration) error {
		rate, err := r.commit(ctx, 8, d, time.Tick(2*time.Millisecond), func(tx pgx.Tx) error {
			id, err := r.add(ctx, tx)
			mu.Lock()
			defer mu.Unlock()
			commits[id] = time.Now()
			return err
		})
		mu.Lock()
		defer mu.Unlock()
		fmt.Printf("commit to handler, %s: %.1f ms at %.0f/s\n", name, median(waits), rate)
		waits = nil
		return err
	}
	if err := load("alone", window); err != nil {
		return err
	}
	err := pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) error {
		_, err := r.add(ctx, tx)
		return errors.Join(err, load("beside an open transaction", *open-window), load(fmt.Sprint("at its end, after ", *open), window))
	})
	stop()
	return errors.Join(err, <-ended)
}
