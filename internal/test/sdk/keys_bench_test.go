package sdk_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
)

// BenchmarkKeys measures what keys cost a user. It adds ten tasks for each key, and then has 64 handlers complete them,
// in one worker or in 64. The processor time is that of client and node together.
func BenchmarkKeys(b *testing.B) {
	for _, workers := range []int{64, 1} {
		for _, kind := range []string{"plain", "limit", "groups"} {
			b.Run(fmt.Sprintf("workers=%d/%s", workers, kind), func(b *testing.B) { benchKeys(b, workers, kind) })
		}
	}
}

func benchKeys(b *testing.B, workers int, kind string) {
	client, err := switchyard.Dial(startNodes(b, 1, true))
	require.NoError(b, err)
	defer client.Close()
	_, err = client.Queues().Create(b.Context(), "q", switchyard.QueueConfig{KeyConcurrency: switchyard.Limit(1), Ordered: kind == "groups"})
	require.NoError(b, err)
	var left sync.WaitGroup
	left.Add(b.N)
	handler := switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error {
		left.Done()
		return nil
	})
	measureTasks(b, func() {
		var tasks []switchyard.Task
		for i := range b.N {
			t := switchyard.Task{Kind: "kind", Payload: fmt.Appendf(nil, "%0100d", i)}
			if kind != "plain" {
				t.Key = fmt.Sprint("customer-", i%max(b.N/10, 1))
			}
			if tasks = append(tasks, t); len(tasks) == 100 || i == b.N-1 {
				_, err := client.AddMany(b.Context(), "q", tasks)
				require.NoError(b, err)
				tasks = tasks[:0]
			}
		}
		ctx, stop := context.WithCancel(b.Context())
		var running errgroup.Group
		for range workers {
			w := switchyard.NewWorker(client, "q", handler, switchyard.WorkerOptions{Concurrency: 64 / workers})
			running.Go(func() error { return w.Run(ctx) })
		}
		left.Wait()
		stop()
		require.NoError(b, running.Wait())
	})
}
