package matching

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestLoading_a_partition_is_loaded_by_its_first_call_only(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	for n := range int32(4) {
		require.False(t, f.isLoaded("q", n))
	}
	f.addTo("q", 2, spec("x"))
	require.True(t, f.isLoaded("q", 2))
	require.False(t, f.isLoaded("q", 1))
}

func TestLoading_a_root_has_only_partitions_with_work_loaded_and_counts_them(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 25)
	f.addTo("q", 2, spec("x"))
	f.addTo("q", 4, spec("x")) // not one whose parent is no root: its offers load the parent
	f.addTo("q", 3, spec("x"))
	f.unloadAll("q", 25)
	f.addTo("q", 3, spec("x")) // in memory already
	forced := func(result string) float64 { return f.metric("force_loads_total", result) }
	before := [3]float64{forced("loaded"), forced("unnecessary"), forced("empty")}
	f.addTo("q", 0, spec("x"))
	await.True(t, "all are asked", func() bool {
		return forced("loaded") == before[0]+2 && forced("unnecessary") == before[1]+1 && forced("empty") == before[2]+21
	})
	require.True(t, f.isLoaded("q", 2))
	require.True(t, f.isLoaded("q", 4))
	require.False(t, f.isLoaded("q", 5), "what has no work stays out of memory")
	require.Zero(t, forced("failed"))
}

func TestLoading_aBacklogThatHasMovedIsLoadedWithoutACaller(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ring, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) }, nil)
		fs[0].makeQueue("q", 2)
		fs[0].addTo("q", 0, spec("x"))
		fs[1].addTo("q", 1, spec("x"))
		time.Sleep(40 * time.Second) // The root's next regular round is minutes away.
		ring.setOwner(func(id routing.Partition) int { return 2 * int(id.Number) })
		time.Sleep(30 * time.Second)
		require.True(t, fs[2].isLoaded("q", 1))
	})
}

func TestLoading_by_force_never_takes_a_root_and_does_not_cascade(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	for n := range int32(4) {
		f.addTo("q", n, spec("x"))
	}
	f.unloadAll("q", 4)
	_, err := f.ForceLoadPartition(f.ctx, &v1.ForceLoadPartitionRequest{Namespace: "default", Queue: "q"})
	require.Equal(t, reason.InvalidForward, reason.Of(err))
	_, err = f.ForceLoadPartition(f.ctx, &v1.ForceLoadPartitionRequest{Namespace: "default", Queue: "q", Partition: 1})
	require.NoError(t, err)
	require.True(t, f.isLoaded("q", 1))
	require.False(t, f.isLoaded("q", 0), "a partition that was loaded by force loads no other")
	require.False(t, f.isLoaded("q", 2))
}

func TestLoading_an_idle_partition_with_work_is_kept_while_its_root_is_used(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.IdleTime = 200 * time.Millisecond })
	f.makeQueue("q", 2)
	later := spec("later")
	later.RunAt = convert.Timestamp(time.Now().Add(1500 * time.Millisecond).UnixNano())
	f.addTo("q", 1, later)
	p, err := f.PartitionPollTasks(f.ctx, &v1.PartitionPollTasksRequest{Request: pollRequest("q", 1, 30*time.Second)}) // at the root
	require.NoError(t, err)
	require.Equal(t, later.GetId(), p.GetResponse().GetTasks()[0].GetId(), "a task that comes due much later than its partition went idle")
}

func TestLoading_partitions_of_another_node_are_unloaded_and_their_polls_end(t *testing.T) {
	r, fs := newCluster(t, 2, func(routing.Partition) int { return 0 }, nil)
	fs[0].makeQueue("q", 1)
	fs[0].makeQueue("empty", 1)
	fs[0].add("q", spec("x"))
	polled := make(chan *v1.PartitionPollTasksResponse, 1)
	go func() {
		resp, err := fs[0].PartitionPollTasks(fs[0].ctx, &v1.PartitionPollTasksRequest{Request: pollRequest("empty", 1, 30*time.Second)})
		if err != nil {
			t.Error(err)
		}
		polled <- resp
	}()
	await.True(t, "the poll waits", func() bool {
		o := fs[0].Present(routing.Root("default", "empty"))
		return o != nil && o.Status.Waiting.Load() == 1
	})
	r.setOwner(func(routing.Partition) int { return 1 })
	require.Empty(t, (<-polled).GetResponse().GetTasks())
	await.True(t, "both are unloaded", func() bool { return !fs[0].isLoaded("q", 0) && !fs[0].isLoaded("empty", 0) })
	require.Zero(t, fs[0].metric("loaded_partitions"))
	require.Zero(t, fs[0].activity()["waiting_polls empty"], "metrics of a partition leave with it")

	_, err := fs[0].PartitionPollTasks(fs[0].ctx, &v1.PartitionPollTasksRequest{Request: pollRequest("q", 1, time.Second)})
	require.Equal(t, reason.PartitionMoved, reason.Of(err), "the old owner sends its callers elsewhere")
	require.Len(t, fs[0].poll("q", 1, 10*time.Second, 0), 1, "where the queue is found")
	require.True(t, fs[1].isLoaded("q", 0))
}

func TestLoading_metrics_of_forwards_are_registered(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Registerer = reg })
	f.makeQueue("q", 4)
	go func() { f.add("q", spec("x")) }()
	require.Len(t, f.poll("q", 1, 20*time.Second, 0), 1)
	_, err := reg.Gather()
	require.NoError(t, err)
}

func TestLoading_a_partition_that_was_not_told_of_a_change_finds_out_by_itself(t *testing.T) {
	r, fs := newCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, func(o *Options) {
		o.RefreshTime, o.IdleTime = 20*time.Millisecond, 200*time.Millisecond
	})
	fs[0].makeQueue("q", 2)
	fs[1].addTo("q", 1, spec("x"))
	r.mu.Lock()
	there := r.owner
	r.owner = func(id routing.Partition) int { return int(id.Number)%2 - int(id.Number)%2*2 } // node 1 cannot be reached
	r.mu.Unlock()
	_, err := fs[0].PauseQueue(fs[0].ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	r.mu.Lock()
	r.owner = there
	r.mu.Unlock()
	await.True(t, "the partition is paused", func() bool {
		resp, err := fs[1].PartitionPollTasks(fs[1].ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 1}, Request: pollRequest("q", 1, 0)})
		if err != nil {
			return false
		}
		tasks := resp.GetResponse().GetTasks()
		if len(tasks) > 0 {
			_, err := fs[1].ReleaseTasks(fs[1].ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{tasks[0].GetLeaseToken()}})
			require.NoError(t, err)
		}
		o := fs[1].Present(routing.Partition{Namespace: "default", Queue: "q", Number: 1})
		return len(tasks) == 0 && o != nil && o.Settings().Paused
	})
}

// ---- counts -----------------------------------------------------------------
