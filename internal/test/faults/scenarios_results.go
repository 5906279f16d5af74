//go:build linux

package main

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// withResults runs the faults of another scenario.
func withResults(r *run) {
	switch r.variant {
	case "queues":
		changes(r)
	case "apart":
		r.variant = "gossip"
		aparts(r)
	default:
		kills(r)
	}
}

const (
	awaitedQueue = "awaited"
	// The callers share so many clients of the SDK.
	callers, callerClients = 1000, 50
	// resultDelay is how long after its completion a caller may get a result.
	resultDelay = 5 * time.Second
)

// awaits kills the owner of running tasks for which callers wait, and lets their handlers return at that moment.
func awaits(r *run) {
	var addresses []string
	for _, n := range r.nodes {
		addresses = append(addresses, n.addr)
	}
	clients := make([]*switchyard.Client, callerClients+1)
	for i := range clients {
		c, err := switchyard.Dial(strings.Join(addresses, ","), switchyard.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			r.fault("%v", err)
			return
		}
		clients[i] = c
		r.atExit(c.Close)
	}
	ctx, cancel := context.WithTimeout(r.ctx, waitLimit)
	defer cancel()
	own := clients[callerClients]
	if _, err := own.Queues().Create(ctx, awaitedQueue, switchyard.QueueConfig{Partitions: 1}); err != nil {
		r.fault("%v", err)
		return
	}
	added, err := own.AddMany(ctx, awaitedQueue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, callers))
	if err != nil {
		r.fault("%v", err)
		return
	}

	// Handlers hold their tasks until the kill, so that every completion has to find the new owner.
	killed := make(chan struct{})
	var started atomic.Int64
	worker := switchyard.NewWorker(own, awaitedQueue, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		started.Add(1)
		<-killed
		job.SetResult(switchyard.TextValue(job.ID))
		return nil
	}), switchyard.WorkerOptions{Concurrency: callers})
	var working, waiting sync.WaitGroup
	working.Go(func() {
		if err := worker.Run(ctx); err != nil {
			r.fault("the worker has ended: %v", err)
		}
	})
	delays := make([]time.Duration, callers)
	for i, a := range added {
		waiting.Go(func() {
			task, err := clients[i%callerClients].Await(ctx, switchyard.TaskRef{Queue: awaitedQueue, ID: a.ID})
			if err != nil || string(task.Result.Data) != a.ID {
				r.fault("the caller of %s got %v, %v", a.ID, task, err)
				return
			}
			delays[i] = time.Since(task.CompletedAt) // The nodes run on this machine, so the clocks agree.
		})
	}
	err = r.eventually(waitLimit, func() error {
		if n := started.Load(); n < callers {
			return fmt.Errorf("only %d handlers have started", n)
		}
		return nil
	})
	if err != nil {
		r.fault("%v", err)
	}
	victim := r.ownerOfRoot(awaitedQueue)
	r.say("kill %s, the owner", victim.name)
	victim.kill()
	close(killed)
	waiting.Wait()
	cancel()
	working.Wait()
	longest := slices.Max(delays)
	if r.say("the slowest caller got its result %.2f s after the completion", longest.Seconds()); longest > resultDelay {
		r.fault("a caller got its result %.1f s after the completion", longest.Seconds())
	}
	for r.more() { // The ordinary load has to add enough tasks to be judged.
		recorded.Pause(r.ctx, time.Second)
	}
}

// ownerOfRoot returns the node that has the first partition of a queue.
func (r *run) ownerOfRoot(queue string) *node {
	var d *v1.DescribeQueueResponse
	err := r.askQueues(r.ctx, func(ctx context.Context, q v1.QueueServiceClient) (err error) {
		d, err = q.DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: queue})
		return err
	})
	if i := slices.IndexFunc(r.nodes, func(n *node) bool { return err == nil && n.name == d.Partitions[0].Node }); i >= 0 {
		return r.nodes[i]
	}
	r.fault("the owner of %s is not known: %v", queue, err)
	return r.pick()
}
