package matching_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// forceLoadStory adds 1,000 tasks to 16 partitions on so many nodes, unloads all of
// them, and returns how long a single new worker, whose one poll comes to the same
// partition each time and takes up to most tasks, took for the first and for the last.
func forceLoadStory(t *testing.T, nodes, most int, off bool, timeout time.Duration) (first, last time.Duration, got int) {
	_, fs := matchingtest.NewCluster(t, nodes, func(id routing.Partition) int { return int(id.Number) % nodes }, func(o *matching.Options) { o.NoForceLoad = off })
	f := fs[0]
	f.MakeQueue("q", 16)
	for i := range 10 {
		var tasks []*v1.TaskSpec
		for j := range 100 {
			tasks = append(tasks, matchingtest.Spec(fmt.Sprint(i*100+j)))
		}
		f.Add("q", tasks...)
	}
	for n := range int32(16) {
		_, err := fs[int(n)%nodes].ForceUnloadPartition(f.Ctx, &v1.ForceUnloadPartitionRequest{Namespace: "default", Queue: "q", Partition: n})
		require.NoError(t, err)
	}
	at := fs[5%nodes]
	ctx, stop := context.WithTimeout(f.Ctx, timeout)
	defer stop()
	begin := time.Now()
	for got < 1000 {
		resp, err := at.PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 5}, Request: matchingtest.PollRequest("q", most, 20*time.Second)})
		if ctx.Err() != nil {
			break
		}
		require.NoError(t, err)
		tasks := resp.GetResponse().GetTasks()
		require.NotEmpty(t, tasks)
		f.Complete("q", tasks...)
		if got == 0 {
			first = time.Since(begin)
		}
		got += len(tasks)
		last = time.Since(begin)
	}
	return first, last, got
}

func TestForceLoad_brings_a_backlog_of_unloaded_partitions_to_a_single_new_worker(t *testing.T) {
	first, last, n := forceLoadStory(t, 1, 10, false, 30*time.Second)
	t.Logf("%d tasks, first after %v, last after %v", n, first, last)
	require.Equal(t, 1000, n)
}

func TestForceLoad_brings_a_backlog_on_three_nodes_to_a_worker_that_takes_one_task_at_a_time(t *testing.T) {
	first, last, n := forceLoadStory(t, 3, 1, false, 30*time.Second)
	t.Logf("%d tasks, first after %v, last after %v", n, first, last)
	require.Equal(t, 1000, n)
}

func TestForceLoad_switched_off_leaves_a_backlog_to_luck(t *testing.T) {
	first, last, n := forceLoadStory(t, 1, 10, true, 2*time.Second)
	t.Logf("%d tasks, first after %v, last after %v", n, first, last)
	require.Greater(t, n, 0)
	require.Less(t, n, 500, "without it, the worker gets what the root and its own partition have")
}
