package sdk_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// Producers add the new kind before any worker knows it. Then the workers are replaced one by one.
func TestRollingDeploy_withANewKindWastesNoAttemptAndLosesNoTask(t *testing.T) {
	const workers, batch, interval = 3, 10, 10 * time.Millisecond // 1,000 tasks/s
	batches := 10                                                 // in each stage
	if tier.Long() {
		batches = 600
	}
	client := connect(t)
	_, err := client.Queues().Create(within(t), "q", switchyard.QueueConfig{Partitions: 4})
	require.NoError(t, err)

	var ran sync.Map
	var oldRuns atomic.Int64
	handle := func(_ context.Context, job *switchyard.Job) error {
		assert.EqualValues(t, 1, job.Attempt)
		if _, again := ran.LoadOrStore(job.ID, true); !again && job.Kind == "old" {
			oldRuns.Add(1)
		}
		return nil
	}
	start := func(n int, version string, kinds ...string) (stop func() error) {
		mux := switchyard.NewMux()
		for _, kind := range kinds {
			mux.HandleFunc(kind, handle)
		}
		_, stop = work(t, client, mux, switchyard.WorkerOptions{Identity: fmt.Sprint(version, "-", n), Version: version})
		return stop
	}
	var added []string
	tick := time.NewTicker(interval)
	defer tick.Stop()
	produce := func() {
		for range batches {
			<-tick.C
			results, err := client.AddMany(within(t), "q", slices.Repeat([]switchyard.Task{{Kind: "old"}, {Kind: "new"}}, batch/2))
			if !assert.NoError(t, err) {
				return
			}
			for _, r := range results {
				added = append(added, r.ID)
			}
		}
	}

	var stops [workers]func() error
	for n := range stops {
		stops[n] = start(n, "v1", "old")
	}
	produce()
	await.True(t, "the old kind gets past the new one", func() bool { return oldRuns.Load() == int64(len(added)/2) })
	for n, stop := range stops {
		var producer sync.WaitGroup
		producer.Go(produce)
		start(n, "v2", "old", "new")
		assert.NoError(t, stop())
		producer.Wait()
	}
	produce()

	await.True(t, "the queue is empty", func() bool {
		d, err := client.Queues().Describe(within(t), "q")
		require.NoError(t, err)
		return d.Counts == switchyard.QueueCounts{}
	})
	require.Len(t, added, (workers+2)*batches*batch)
	for _, id := range added {
		_, ok := ran.Load(id)
		require.True(t, ok, "task %s never ran", id)
	}
}
