//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const queue = "q"

// work runs a worker whose handler calls started, and returns random bytes.
func work(ctx context.Context, s *server, concurrency int, started func()) {
	w := switchyard.NewWorker(s.dial(), queue, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		started()
		result := make([]byte, *size)
		_, _ = rand.Read(result) // It never fails.
		job.SetResult(switchyard.BytesValue(result))
		return nil
	}), switchyard.WorkerOptions{Concurrency: concurrency})
	go func() { _ = w.Run(ctx) }() // Its tasks stay undone if it fails, which the caller notices.
}

// latency compares three times in turns: from an add to its handler, from an add to its result, and a sync of a small write.
func latency(ctx context.Context, s *server) error {
	handled := make(chan time.Time, 1)
	work(ctx, s, 1, func() { handled <- time.Now() })
	file, err := os.Create(filepath.Join(s.Dir, "sync"))
	if err != nil {
		return err
	}
	defer file.Close()
	caller, task := s.dial(), switchyard.Task{Kind: "k", Payload: make([]byte, 100)}
	var times [3][]time.Duration
	for range *rounds {
		pace.Sleep(ctx, 3*time.Millisecond)
		began := time.Now()
		if _, err := caller.Add(ctx, queue, task); err != nil {
			return err
		}
		times[0] = append(times[0], (<-handled).Sub(began))

		pace.Sleep(ctx, 3*time.Millisecond)
		began = time.Now()
		if _, err := caller.AddAndAwait(ctx, queue, task); err != nil {
			return err
		}
		times[1] = append(times[1], time.Since(began))
		<-handled

		began = time.Now()
		if _, err := file.WriteAt(task.Payload, 0); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
		times[2] = append(times[2], time.Since(began))
	}
	var medians [3]float64
	for i, name := range []string{"add to handler", "add to result", "one sync"} {
		slices.Sort(times[i])
		medians[i] = times[i][*rounds/2].Seconds() * 1000
		fmt.Printf("  %-15s p50 %.2f ms, p99 %.2f ms\n", name, medians[i], times[i][*rounds*99/100].Seconds()*1000)
	}
	fmt.Printf("  add to result is %.2f× the sum of the others\n", medians[1]/(medians[0]+medians[2]))
	return nil
}

func sharedAwaits(ctx context.Context, s *server) error {
	return awaitMemory(ctx, s, func(c *switchyard.Client, id string) error {
		_, err := c.Await(ctx, switchyard.TaskRef{Queue: queue, ID: id})
		return err
	})
}

func separateAwaits(ctx context.Context, s *server) error {
	return awaitMemory(ctx, s, func(c *switchyard.Client, id string) error {
		resp, err := v1.NewTaskServiceClient(c.Conn()).AwaitTasks(ctx, &v1.AwaitTasksRequest{
			Queue: queue, Tasks: []*v1.AwaitTasksRequest_Item{{Id: id}}, Wait: durationpb.New(time.Minute),
		})
		if err == nil && !resp.Results[0].Done {
			err = fmt.Errorf("task %s is not done", id)
		}
		return err
	})
}

// awaitMemory lets callers on 20 clients wait for a task each. They arrive one after the other, as the requests of a web server do.
func awaitMemory(ctx context.Context, s *server, await func(*switchyard.Client, string) error) error {
	var clients [20]*switchyard.Client
	for i := range clients {
		clients[i] = s.dial()
	}
	added, err := clients[0].AddMany(ctx, queue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, *awaits))
	if err != nil {
		return err
	}
	pace.Sleep(ctx, 2*time.Second)
	before := s.resident()
	var callers errgroup.Group
	for i, a := range added {
		callers.Go(func() error { return await(clients[i%len(clients)], a.ID) })
		if i%5 == 0 {
			pace.Sleep(ctx, time.Millisecond)
		}
	}
	pace.Sleep(ctx, 5*time.Second)
	fmt.Printf("  %d callers: %.1f KB each\n", *awaits, (s.resident()-before)/1000/float64(*awaits))
	work(ctx, s, 64, func() {})
	return callers.Wait()
}

// keptResults stores results, and reports memory and disk at each tenth. Then it waits for them to expire.
func keptResults(ctx context.Context, s *server) error {
	producer := s.dial()
	if _, err := producer.Queues().Create(ctx, queue, switchyard.QueueConfig{KeepResult: *keep}); err != nil {
		return err
	}
	var done atomic.Int64
	work(ctx, s, 256, func() { done.Add(1) })
	began := time.Now()
	report := func(what string) {
		fmt.Printf("  %4.0f s, %s: %.0f MB resident, %.0f MB on disk\n", time.Since(began).Seconds(), what, s.resident()/1e6, s.disk()/1e6)
	}
	const batch, ahead = 1000, 20_000
	var last []switchyard.AddResult
	for n := batch; n <= *results; n += batch {
		var err error
		if last, err = producer.AddMany(ctx, queue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, batch)); err != nil {
			return err
		}
		for done.Load() < int64(n-ahead) && pace.Sleep(ctx, 5*time.Millisecond) {
		}
		if n%max(*results/10, batch) == 0 {
			report(fmt.Sprint(n, " results"))
		}
	}
	if time.Since(began) > *keep {
		return fmt.Errorf("the first results have expired already; choose -keep above %v", time.Since(began))
	}
	// The outcome of the last task goes last.
	for pace.Sleep(ctx, 30*time.Second) {
		if _, err := producer.Get(ctx, queue, last[0].ID); errors.Is(err, switchyard.ErrTaskNotFound) {
			break
		} else if err != nil {
			return err
		}
		report("waiting")
	}
	for range 4 {
		report("expired")
		pace.Sleep(ctx, 30*time.Second)
	}
	return ctx.Err()
}
