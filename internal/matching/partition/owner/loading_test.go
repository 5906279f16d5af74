package owner_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestLoading_a_partition_is_loaded_by_its_first_call_only(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	for n := range int32(4) {
		require.False(t, f.IsLoaded("q", n))
	}
	f.AddTo("q", 2, matchingtest.Spec("x"))
	require.True(t, f.IsLoaded("q", 2))
	require.False(t, f.IsLoaded("q", 1))
}

func TestLoading_a_root_has_only_partitions_with_work_loaded_and_counts_them(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 25)
	f.AddTo("q", 2, matchingtest.Spec("x"))
	f.AddTo("q", 4, matchingtest.Spec("x")) // not one whose parent is no root: its offers load the parent
	f.AddTo("q", 3, matchingtest.Spec("x"))
	f.UnloadAll("q", 25)
	f.AddTo("q", 3, matchingtest.Spec("x")) // in memory already
	forced := func(result string) float64 { return f.Metric("force_loads_total", result) }
	before := [3]float64{forced("loaded"), forced("unnecessary"), forced("empty")}
	f.AddTo("q", 0, matchingtest.Spec("x"))
	await.True(t, "all are asked", func() bool {
		return forced("loaded") == before[0]+2 && forced("unnecessary") == before[1]+1 && forced("empty") == before[2]+21
	})
	require.True(t, f.IsLoaded("q", 2))
	require.True(t, f.IsLoaded("q", 4))
	require.False(t, f.IsLoaded("q", 5), "what has no work stays out of memory")
	require.Zero(t, forced("failed"))
}

func TestLoading_aBacklogThatHasMovedIsLoadedWithoutACaller(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		ring, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) }, nil)
		fs[0].MakeQueue("q", 2)
		fs[0].AddTo("q", 0, matchingtest.Spec("x"))
		fs[1].AddTo("q", 1, matchingtest.Spec("x"))
		time.Sleep(40 * time.Second) // The root's next regular round is minutes away.
		ring.SetOwner(func(id routing.Partition) int { return 2 * int(id.Number) })
		time.Sleep(30 * time.Second)
		require.True(t, fs[2].IsLoaded("q", 1))
	})
}

func TestLoading_by_force_never_takes_a_root_and_does_not_cascade(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
		f.MakeQueue("q", 4)
		for n := range int32(4) {
			f.AddTo("q", n, matchingtest.Spec("x"))
		}
		synctest.Wait() // The root, which the first add has loaded, asks the others to load.
		f.UnloadAll("q", 4)
		_, err := f.ForceLoadPartition(f.Ctx, &v1.ForceLoadPartitionRequest{Namespace: "default", Queue: "q"})
		require.Equal(t, reason.InvalidForward, reason.Of(err))
		_, err = f.ForceLoadPartition(f.Ctx, &v1.ForceLoadPartitionRequest{Namespace: "default", Queue: "q", Partition: 1})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.True(t, f.IsLoaded("q", 1))
		require.False(t, f.IsLoaded("q", 0), "a partition that was loaded by force loads no other")
		require.False(t, f.IsLoaded("q", 2))
	})
}

func TestLoading_an_idle_partition_with_work_is_kept_while_its_root_is_used(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.IdleTime = 200 * time.Millisecond })
	f.MakeQueue("q", 2)
	later := matchingtest.Spec("later")
	later.RunAt = convert.Timestamp(time.Now().Add(1500 * time.Millisecond).UnixNano())
	f.AddTo("q", 1, later)
	p, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Request: matchingtest.PollRequest("q", 1, 30*time.Second)}) // at the root
	require.NoError(t, err)
	require.Equal(t, later.GetId(), p.GetResponse().GetTasks()[0].GetId(), "a task that comes due much later than its partition went idle")
}

func TestLoading_partitions_of_another_node_are_unloaded_and_their_polls_end(t *testing.T) {
	r, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, nil)
	fs[0].MakeQueue("q", 1)
	fs[0].MakeQueue("empty", 1)
	fs[0].Add("q", matchingtest.Spec("x"))
	polled := make(chan *v1.PartitionPollTasksResponse, 1)
	go func() {
		resp, err := fs[0].PartitionPollTasks(fs[0].Ctx, &v1.PartitionPollTasksRequest{Request: matchingtest.PollRequest("empty", 1, 30*time.Second)})
		if err != nil {
			t.Error(err)
		}
		polled <- resp
	}()
	await.True(t, "the poll waits", func() bool {
		o := fs[0].Present(routing.Root("default", "empty"))
		return o != nil && o.Status.Waiting.Load() == 1
	})
	r.SetOwner(func(routing.Partition) int { return 1 })
	require.Empty(t, (<-polled).GetResponse().GetTasks())
	await.True(t, "both are unloaded", func() bool { return !fs[0].IsLoaded("q", 0) && !fs[0].IsLoaded("empty", 0) })
	require.Zero(t, fs[0].Metric("loaded_partitions"))
	require.Zero(t, fs[0].ActivityOf()["waiting_polls empty"], "metrics of a partition leave with it")

	_, err := fs[0].PartitionPollTasks(fs[0].Ctx, &v1.PartitionPollTasksRequest{Request: matchingtest.PollRequest("q", 1, time.Second)})
	require.Equal(t, reason.PartitionMoved, reason.Of(err), "the old owner sends its callers elsewhere")
	require.Len(t, fs[0].Poll("q", 1, 10*time.Second, 0), 1, "where the queue is found")
	require.True(t, fs[1].IsLoaded("q", 0))
}

func TestLoading_metrics_of_forwards_are_registered(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Registerer = reg })
	f.MakeQueue("q", 4)
	go func() { f.Add("q", matchingtest.Spec("x")) }()
	require.Len(t, f.Poll("q", 1, 20*time.Second, 0), 1)
	_, err := reg.Gather()
	require.NoError(t, err)
}

func TestLoading_a_partition_that_was_not_told_of_a_change_finds_out_by_itself(t *testing.T) {
	r, fs := matchingtest.NewCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, func(o *matching.Options) {
		o.RefreshTime, o.IdleTime = 20*time.Millisecond, 200*time.Millisecond
	})
	fs[0].MakeQueue("q", 2)
	fs[1].AddTo("q", 1, matchingtest.Spec("x"))
	r.Mu.Lock()
	there := r.Place
	r.Place = func(id routing.Partition) int { return int(id.Number)%2 - int(id.Number)%2*2 } // node 1 cannot be reached
	r.Mu.Unlock()
	_, err := fs[0].PauseQueue(fs[0].Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	r.Mu.Lock()
	r.Place = there
	r.Mu.Unlock()
	await.True(t, "the partition is paused", func() bool {
		resp, err := fs[1].PartitionPollTasks(fs[1].Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 1}, Request: matchingtest.PollRequest("q", 1, 0)})
		if err != nil {
			return false
		}
		tasks := resp.GetResponse().GetTasks()
		if len(tasks) > 0 {
			_, err := fs[1].ReleaseTasks(fs[1].Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{tasks[0].GetLeaseToken()}})
			require.NoError(t, err)
		}
		o := fs[1].Present(routing.Partition{Namespace: "default", Queue: "q", Number: 1})
		return len(tasks) == 0 && o != nil && o.Settings().Paused
	})
}
