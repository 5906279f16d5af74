//go:build linux

package main

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc/encoding"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// sdkLeaseTime has to outlast a failover, or workers would cancel their handlers.
const sdkLeaseTime = 10 * time.Second

// startSDK is startClients with the SDK and its default retries. A call that fails in spite of them is a fault.
func (t *constrainedRun) startSDK() error {
	var addresses []string
	for _, n := range t.nodes {
		addresses = append(addresses, n.addr)
	}
	dial := func(opts ...switchyard.DialOption) (*switchyard.Client, error) {
		c, err := switchyard.Dial(strings.Join(addresses, ","), append(opts, switchyard.WithLogger(slog.New(slog.DiscardHandler)))...)
		if err == nil {
			t.atExit(c.Close)
		}
		return c, err
	}
	balanced, err := dial()
	if err != nil {
		return err
	}
	// The taps have the SDK's own transport below them.
	resolver, target := transport.ResolverOf(balanced.Conn().Target())
	nodes, err := transport.NewNodes(transport.NodesOptions{Resolver: resolver, Target: target, Dial: link.TCP, GRPC: balanced.Conn(),
		Link: link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 16 << 20}})
	if err != nil {
		return err
	}
	t.atExit(nodes.Close)
	clients := map[*constrainedQueue]*switchyard.Client{}
	for _, q := range t.queues {
		if clients[q], err = dial(switchyard.WithDirect(&recorded.Tap{ClientConnInterface: &recorded.Hinted{Nodes: nodes, Seen: &t.shortcuts}, Recorder: q.recorder})); err != nil {
			return err
		}
	}

	t.adding.Store(true)
	t.working.Store(true)
	for q, c := range clients {
		t.workers.Go(func() { t.serve(q, c) })
	}
	add := func(q *constrainedQueue, n int, task switchyard.Task) []switchyard.AddResult {
		task.Kind, task.MaxAttempts = "work", 1000
		tasks := make([]switchyard.Task, n)
		for i := range tasks {
			tasks[i] = task
			tasks[i].Payload = []byte(switchyard.NewID())
		}
		results, err := clients[q].AddMany(t.ctx, q.name, tasks)
		if err != nil {
			t.fault("the SDK gave up an add to %s: %v", q.name, err)
		}
		return results
	}
	keyed := func(q *constrainedQueue, n int, do func(key string)) {
		rnd := t.fork()
		t.produce(q, int64(n), func() { do(t.someName(rnd, 10)) })
	}
	for range 2 {
		keyed(t.ordered, 4, func(key string) { add(t.ordered, 4, switchyard.Task{Key: key}) })
		keyed(t.unique, 0, func(key string) { add(t.unique, 2, switchyard.Task{Key: key, Unique: switchyard.KeepFirst("first")}) })
		keyed(t.limited, 4, func(key string) {
			parts := add(t.limited, 4, switchyard.Task{Key: key})
			add(t.joined, 1, switchyard.Task{Key: key, After: switchyard.Refs(parts...), IgnoreFailedDependencies: true})
		})
		keyed(t.limited, 4, func(key string) { add(t.limited, 4, switchyard.Task{Key: key}) })
	}
	return nil
}

// sdkKills kills nodes under the load of startSDK.
func sdkKills(r *run) {
	t := newConstrainedRun(r)
	if err := t.startSDK(); err != nil {
		r.fault("%v", err)
		return
	}
	for r.more() {
		t.killOne()
	}
	t.drain()
	if hints, piggybacked := t.shortcuts.Hints.Load(), t.shortcuts.Piggybacked.Load(); hints == 0 || piggybacked == 0 {
		r.fault("there were %d hints and %d polls with completions, which proves little", hints, piggybacked)
	}
}

var errOnPurpose = errors.New("on purpose")

// serve runs a worker of the SDK for as long as there are to be workers.
func (t *constrainedRun) serve(q *constrainedQueue, c *switchyard.Client) {
	handle := func(ctx context.Context, _ *switchyard.Job) error {
		// Only leases that last for a while can be seen to overlap.
		recorded.Pause(ctx, time.Duration(20+rand.IntN(100))*time.Millisecond)
		luck := rand.IntN(20)
		if luck == 0 {
			return switchyard.RetryAfter(100*time.Millisecond, errOnPurpose)
		}
		q.ended.Add(1)
		if luck < 6 && q == t.limited {
			return switchyard.NotRetryable(errOnPurpose) // for the dead letters
		}
		return nil
	}
	worker := switchyard.NewWorker(c, q.name, switchyard.HandlerFunc(handle), switchyard.WorkerOptions{
		Concurrency: 8, LeaseTime: sdkLeaseTime, PollWait: time.Second,
		OnError: func(e switchyard.TaskError) {
			// That is an answer, and the history tells whether it is right.
			if !errors.Is(e, switchyard.ErrLeaseLost) {
				t.fault("the SDK gave up a result in %s: %v", q.name, e)
			}
		},
	})
	ctx, stop := context.WithCancel(t.ctx)
	go func() {
		for t.working.Load() && recorded.Pause(ctx, 100*time.Millisecond) {
		}
		stop()
	}()
	if err := worker.Run(ctx); err != nil {
		t.fault("the worker of %s has ended: %v", q.name, err)
	}
}
