package crashtest

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// Many tasks wait for a first one, and are the members of a batch. The server is killed while they are added, while they
// are released, and while they run.
func TestKill_theLastTaskOfAFanRunsOnceAndAfterAllOthers(t *testing.T) {
	processTest(t)
	size, rounds := 600, 2
	if tier.Long() {
		size, rounds = 10_000, 10
	}
	n := newNode(t, t.TempDir())
	n.start()
	client, err := switchyard.Dial(n.Addr)
	require.NoError(t, err)
	defer client.Close()
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	crash := func() {
		time.Sleep(rand.N(40 * time.Millisecond)) // only varies where the kill hits
		n.Kill()
		n.start()
	}
	// A handler returns only after the test has seen its task, so nothing can be seen before its parents.
	type run struct{ queue, id string }
	runs := make(chan run)
	var lastRuns atomic.Int32
	work := func(queue string) {
		handler := switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
			if queue == "last" {
				lastRuns.Add(1)
			}
			select {
			case runs <- run{queue, job.ID}:
			case <-ctx.Done():
			}
			return nil
		})
		workers.Go(func() {
			_ = switchyard.NewWorker(client, queue, handler, switchyard.WorkerOptions{Concurrency: 64}).Run(ctx)
		})
	}
	for queue, lease := range map[string]time.Duration{"first": time.Second, "middle": time.Second, "last": time.Hour} {
		_, err := client.Queues().Create(ctx, queue, switchyard.QueueConfig{Partitions: 4, LeaseTime: lease})
		require.NoError(t, err)
	}
	work("middle")
	work("last")

	first, err := client.Add(ctx, "first", switchyard.Task{Kind: "k"})
	require.NoError(t, err)
	last, err := client.Add(ctx, "last", switchyard.Task{Kind: "k", BatchSize: size})
	require.NoError(t, err)
	members := make([]switchyard.Task, size)
	for i := range members {
		members[i] = switchyard.Task{ID: switchyard.NewID(), Kind: "k", After: switchyard.Refs(first), Batch: last.Ref()}
	}
	for some := range slices.Chunk(members, size/rounds) {
		// The repetition races with the client's own.
		add := func() error { _, err := client.AddMany(ctx, "middle", some); return err }
		workers.Go(func() { _ = add() })
		crash()
		await.NoError(t, "the members are added", add)
	}
	work("first")

	seen := map[run]bool{}
	for !seen[run{"last", last.ID}] {
		select {
		case r := <-runs:
			if seen[r] { // Its lease or its completion was lost.
				continue
			}
			require.Equal(t, len(seen) == 0, r.queue == "first")
			require.Equal(t, len(seen) == size+1, r.queue == "last")
			if len(seen)%(size/rounds) == 0 && len(seen) < size {
				crash()
			}
			seen[r] = true
		case <-time.After(await.Limit):
			t.Fatalf("nothing runs after %d tasks", len(seen))
		}
	}
	await.True(t, "the last task is completed", func() bool {
		info, err := client.Get(ctx, "last", last.ID)
		return err == nil && info.State == switchyard.TaskCompleted
	})
	stop()
	workers.Wait()
	require.EqualValues(t, 1, lastRuns.Load())
}
