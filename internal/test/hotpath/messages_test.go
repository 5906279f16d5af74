package hotpath

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const (
	hops        = `cluster_messages_total\{service="matching"`
	storeCalls  = `cluster_messages_total\{service="storage"`
	replication = `cluster_messages_total\{service="raft"`
)

// within runs work, which handles so many tasks, until no count per task is above its bound. Missing hints and elections can only
// add to the counts, so one good round proves the bounds. What idle nodes count in the same time is left out.
func within(t *testing.T, addresses []string, tasks int, bounds map[string]float64, work func()) {
	t.Helper()
	read := func() map[string]float64 {
		lines := scrape(t, addresses...)
		counts := map[string]float64{}
		for name := range bounds {
			counts[name] = total(t, name, lines)
		}
		return counts
	}
	var err error
	for range 10 {
		err = nil
		before := read()
		began := time.Now()
		work()
		took := time.Since(began)
		after := read()
		time.Sleep(took)
		rested := read()
		for name, most := range bounds {
			each := (after[name] - before[name] - (rested[name] - after[name])) / float64(tasks)
			t.Logf("%s: %.2f per task", name, each)
			if each > most {
				err = errors.Join(err, fmt.Errorf("%s: %.2f per task, want at most %v", name, each, most))
			}
		}
		if err == nil {
			return
		}
	}
	t.Fatal(err)
}

// addEach lets the clients add at the same time, one task after the other.
func addEach(t *testing.T, clients []*switchyard.Client, queue string, tasks int) {
	var all sync.WaitGroup
	for _, client := range clients {
		all.Go(func() {
			for range tasks / len(clients) {
				_, err := client.Add(t.Context(), queue, switchyard.Task{Kind: "k"})
				assert.NoError(t, err)
			}
		})
	}
	all.Wait()
}

// workOff completes the tasks that a queue has.
func workOff(t *testing.T, client *switchyard.Client, queue string, tasks int, opts switchyard.WorkerOptions) {
	w := switchyard.NewWorker(client, queue, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil }), opts)
	done := make(chan error, 1)
	go func() { done <- w.Run(t.Context()) }()
	await.True(t, "all tasks are completed", func() bool { return w.Stats().Completed >= int64(tasks) })
	w.StopNow()
	require.NoError(t, <-done)
	require.Zero(t, w.Stats().Errors)
}

func TestCluster_sendsFewMessagesPerTask(t *testing.T) {
	c := startCluster(t, 1, 3)
	const tasks = 1280
	var hinted, spread []*switchyard.Client
	for i := range 64 {
		hinted, spread = append(hinted, connect(t, c.list())), append(spread, connect(t, c.addresses[i%3]))
	}
	life := func(clients []*switchyard.Client, tasks int) func() {
		return func() {
			addEach(t, clients, "q", tasks)
			workOff(t, clients[0], "q", tasks, switchyard.WorkerOptions{Concurrency: 8})
		}
	}
	t.Run("clients that follow hints", func(t *testing.T) {
		within(t, c.addresses, tasks, map[string]float64{hops: 0.02, storeCalls: 0.05, replication: 0.5}, life(hinted, tasks))
	})
	t.Run("clients behind a load balancer", func(t *testing.T) {
		before := metric(t, hops, c.addresses...)
		within(t, c.addresses, tasks, map[string]float64{hops: 0.5, storeCalls: 0.05, replication: 0.6}, life(spread, tasks))
		require.Greater(t, metric(t, hops, c.addresses...), before, "the hops are not counted")
	})
	t.Run("workers behind a load balancer", func(t *testing.T) {
		for _, worker := range spread[:3] {
			within(t, c.addresses, tasks, map[string]float64{hops: 0.5, storeCalls: 0.05, replication: 0.6}, func() {
				addEach(t, hinted, "q", tasks)
				workOff(t, worker, "q", tasks, switchyard.WorkerOptions{Concurrency: 8})
			})
		}
		require.Positive(t, min(metric(t, storeCalls, c.addresses...), metric(t, replication, c.addresses...)), "messages are not counted")
	})
	t.Run("one caller", func(t *testing.T) {
		within(t, c.addresses, 200, map[string]float64{hops: 0.05, storeCalls: 0.2, replication: 3}, life(hinted[:1], 200))
	})
	t.Run("after the master has left", func(t *testing.T) {
		info, err := hinted[0].QueueService().DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "q"})
		require.NoError(t, err)
		master := int(info.Partitions[0].Node[1] - '0')
		c.stops[master]()
		within(t, slices.Delete(slices.Clone(c.addresses), master, master+1), tasks, map[string]float64{hops: 0.02}, life(hinted, tasks))
	})
}

func TestCluster_addsGoStraightToTheReplicaSetOfTheirPartition(t *testing.T) {
	c := startCluster(t, 3, 1)
	client := connect(t, c.list())
	_, err := client.QueueService().CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: "q", Config: &v1.QueueConfig{Partitions: 12}})
	require.NoError(t, err)
	added := 0
	add := func(client *switchyard.Client) {
		addEach(t, []*switchyard.Client{client}, "q", 300)
		added += 300
	}
	within(t, c.addresses, 300, map[string]float64{hops: 0.1}, func() { add(client) })
	for _, address := range c.addresses {
		require.Greater(t, metric(t, `frontend_requests_total.*"AddTasks"`, address), 5.0)
	}

	before := metric(t, hops, c.addresses...)
	add(connect(t, c.list(), switchyard.WithoutHints()))
	require.Greater(t, metric(t, hops, c.addresses...)-before, 100.0)

	// Most of these polls go to another node than their completions.
	workOff(t, client, "q", added, switchyard.WorkerOptions{Concurrency: 4, Prefetch: -1})
}

func TestWorker_needsAboutOneCallAndOneSyncPerTask(t *testing.T) {
	address := startNode(t)
	client := connect(t, address)
	for queue, partitions := range map[string]int32{"one": 1, "four": 4} {
		_, err := client.QueueService().CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: queue, Config: &v1.QueueConfig{Partitions: partitions}})
		require.NoError(t, err)
		within(t, []string{address}, 200, map[string]float64{"frontend_requests_total": 1.4, "store_log_append_entries_count": 1.5}, func() {
			_, err := client.AddMany(t.Context(), queue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, 200))
			require.NoError(t, err)
			workOff(t, client, queue, 200, switchyard.WorkerOptions{Concurrency: 1, Prefetch: -1})
		})
	}
}
