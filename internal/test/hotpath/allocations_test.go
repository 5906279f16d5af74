package hotpath

import (
	"context"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The budgets count the allocations of the SDK and the node together. Raise one only for a reason that is worth it to every user.
func TestRequests_stayWithinTheirBudgetsOfAllocations(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	address := startNode(t)
	ctx, task := context.Background(), switchyard.Task{Kind: "k", Payload: make([]byte, 256)}
	batch := make([]switchyard.Task, 1000)
	for i := range batch {
		batch[i] = task
	}
	add := func(queue string, options ...switchyard.DialOption) func() error {
		client := dial(t, address, queue, options...)
		return func() error { _, err := client.Add(ctx, queue, task); return err }
	}
	client := dial(t, address, "batches")

	handled, addWork := make(chan struct{}), add("work")
	worker := switchyard.NewWorker(client, "work", switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error {
		handled <- struct{}{}
		return nil
	}), switchyard.WorkerOptions{Concurrency: 1, Polls: 1, Prefetch: -1})
	working, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- worker.Run(working) }()
	defer func() { stop(); require.NoError(t, <-stopped) }()
	<-handled

	for _, c := range []struct {
		name           string
		request        func() error
		requests, each int
		budget         float64
	}{
		{"an add", add("link"), 300, 1, 68},
		{"an add over gRPC", add("grpc", switchyard.WithGRPCOnly()), 300, 1, 230},
		{"a task in a batch", func() error { _, err := client.AddMany(ctx, "batches", batch); return err }, 100, len(batch), 5},
		{"an add, a poll and a completion", func() error {
			err := addWork()
			if err == nil {
				<-handled
			}
			return err
		}, 300, 1, 195},
	} {
		got := allocations(t, c.requests, c.request) / float64(c.each)
		t.Logf("%s: %.1f allocations", c.name, got)
		if got > c.budget {
			t.Errorf("%s takes %.1f allocations; the budget is %v", c.name, got, c.budget)
		}
	}
}

// allocations returns what the process allocates during a request. Background work and the filling of pools add to some requests,
// so this is the first decile and not the mean.
func allocations(t *testing.T, requests int, request func() error) float64 {
	counts := make([]uint64, requests)
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	for i := range counts {
		before := stats.Mallocs
		require.NoError(t, request())
		runtime.ReadMemStats(&stats)
		counts[i] = stats.Mallocs - before
	}
	slices.Sort(counts)
	return float64(counts[requests/10])
}
