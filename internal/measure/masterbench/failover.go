//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// everyPartition is so many tasks that each partition of a queue gets some.
const everyPartition = 64

// failovers sends a signal to one master after the other.
func failovers(s syscall.Signal) scenario {
	return func(ctx context.Context, c *cluster) (string, error) {
		var times []time.Duration
		for range max(*rounds, 1) {
			took, err := failover(ctx, c, s)
			if err != nil {
				return "", err
			}
			times = append(times, took.Round(time.Millisecond))
		}
		slices.Sort(times)
		return fmt.Sprintf("adds returned after a median of %v; all: %v", times[len(times)/2], times), nil
	}
}

// failover times one call of the SDK that begins as the master is lost, and then restarts that node.
func failover(ctx context.Context, c *cluster, s syscall.Signal) (time.Duration, error) {
	// Meanwhile the last victim catches up, and the client learns where the master is.
	for range 30 {
		if err := c.add(ctx, queue, everyPartition); err != nil {
			return 0, err
		}
		pace.Sleep(ctx, 100*time.Millisecond)
	}
	master, _, err := c.master(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := master.Signal(s); err != nil {
		return 0, err
	}
	pace.Sleep(ctx, 20*time.Millisecond) // A signal takes a moment to stop all threads.
	if err := c.add(ctx, queue, everyPartition); err != nil {
		return 0, err
	}
	took := time.Since(began)
	master.Kill()
	return took, master.Start(ctx)
}
