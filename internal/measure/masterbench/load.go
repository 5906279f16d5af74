//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const producers = 16

// A load runs until its context ends.
type load func(context.Context, *cluster) error

// withoutElections runs loads together, and fails if the term changes.
func withoutElections(loads ...load) scenario {
	return func(ctx context.Context, c *cluster) (string, error) {
		_, before, err := c.master(ctx)
		if err != nil {
			return "", err
		}
		if err := runLoads(ctx, c, loads); err != nil {
			return "", err
		}
		_, after, err := c.master(ctx)
		if err != nil {
			return "", err
		}
		figures := fmt.Sprintf("%d elections in %v; %d tasks added, %d failed", after-before, *duration, c.added.Load(), c.failed.Load())
		if after != before || c.added.Load() <= c.failed.Load() {
			return "", errors.New(figures)
		}
		return figures, nil
	}
}

func runLoads(ctx context.Context, c *cluster, loads []load) error {
	// With a deadline, the last calls would fail before their context has ended.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(*duration, cancel).Stop()
	g, ctx := errgroup.WithContext(ctx)
	for _, l := range loads {
		g.Go(func() error { return l(ctx, c) })
	}
	return g.Wait()
}

func bulkImport(ctx context.Context, c *cluster) error {
	for round := 1; ctx.Err() == nil; round++ {
		name := fmt.Sprint(queue, round)
		full := c.added.Load() + int64(*backlog)
		var adding sync.WaitGroup
		for range producers {
			adding.Go(func() {
				for ctx.Err() == nil && c.added.Load() < full {
					_ = c.add(ctx, name, 1000) // It is counted.
				}
			})
		}
		adding.Wait()
		_, err := v1.NewQueueServiceClient(c.client.Conn()).DeleteQueue(ctx, &v1.DeleteQueueRequest{Queue: name, Force: true})
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// produce adds up to 800 tasks a second, one by one.
func produce(ctx context.Context, c *cluster) error {
	var adding sync.WaitGroup
	for range producers {
		adding.Go(func() {
			for pace.Sleep(ctx, 20*time.Millisecond) {
				_ = c.add(ctx, queue, 1) // It is counted.
			}
		})
	}
	adding.Wait()
	return nil
}

func work(ctx context.Context, c *cluster) error {
	handler := switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil })
	return switchyard.NewWorker(c.client, queue, handler, switchyard.WorkerOptions{Concurrency: 64}).Run(ctx)
}

func pauseNodes(ctx context.Context, c *cluster) error {
	master, _, err := c.master(ctx)
	if err != nil {
		return err
	}
	replicas := slices.DeleteFunc(slices.Clone(c.nodes), func(n *harness.Node) bool { return n == master })
	groups := []harness.Cluster{{master}, replicas, c.nodes}
	for i := 0; err == nil && pace.Sleep(ctx, time.Second+rand.N(time.Second)); i++ {
		paused := groups[i%len(groups)]
		err = signalAll(paused, syscall.SIGSTOP)
		pace.Sleep(ctx, 700*time.Millisecond-rand.N(300*time.Millisecond))
		err = errors.Join(err, signalAll(paused, syscall.SIGCONT))
	}
	return err
}

func signalAll(nodes harness.Cluster, s syscall.Signal) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, n.Signal(s))
	}
	return err
}

func occupyCores(ctx context.Context, c *cluster) error {
	for range 8 {
		p, err := harness.Spawn(exec.Command("sh", "-c", "while :; do :; done"), filepath.Join(c.dir, "busy.log"))
		if err != nil {
			return err
		}
		defer p.Kill()
	}
	<-ctx.Done()
	return nil
}
