package matching

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// forgetWrites makes the store acknowledge writes without keeping them while fn runs. To a partition that stays in
// memory, that is the same as a restore from a backup made before.
func forgetWrites(f *fixture) (during func(fn func())) {
	var forgetting atomic.Bool
	write := f.Write
	f.Write = func(bucket shard.BucketID, args []byte, done func([]byte, error)) {
		if forgetting.Load() {
			done(nil, nil)
			return
		}
		write(bucket, args, done)
	}
	return func(fn func()) {
		forgetting.Store(true)
		defer forgetting.Store(false)
		fn()
	}
}

func TestRestore_a_task_that_is_added_again_is_stored_again(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	forgetting, task := forgetWrites(f), spec("after the backup")
	f.add("q", spec("before the backup"))
	forgetting(func() { f.add("q", task) })
	require.False(t, f.add("q", task)[0].GetAlreadyAdded())
	require.EqualValues(t, 2, f.describe("q").GetCounts().GetReady())
}

func TestRestore_a_waiting_poll_gets_the_task_that_has_come_back(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.RefreshTime, o.IdleTime = time.Millisecond, 200*time.Millisecond })
	forgetting := forgetWrites(f)
	f.add("q", spec("before the backup"))
	forgetting(func() { require.Len(t, f.poll("q", 1, await.Limit, time.Hour), 1) })
	require.Len(t, f.poll("q", 1, await.Limit, time.Hour), 1)
}

func (f *fixture) queueRow(queue string) *v1.StoredQueue {
	f.Helper()
	row, err := f.GetRow(f.ctx, "default", queue)
	require.NoError(f, err)
	return row
}

// restoreRow replaces a queue's row without telling its partitions. With nil, the row is lost.
func (f *fixture) restoreRow(queue string, backup *v1.StoredQueue) {
	f.Helper()
	row, err := proto.MarshalOptions{}.MarshalAppend([]byte{rows.FormatV1}, backup)
	require.NoError(f, err)
	args := fanout.QueueArgs(shard.MPCRC32String("default"), []byte("default\x00"+queue), row)
	_, err = f.Router.Call(f.ctx, f.NamespaceBucket("default"), router.CallRW, fanout.FnQueueDelete, args)
	if err == nil && backup != nil {
		_, err = f.Router.Call(f.ctx, f.NamespaceBucket("default"), router.CallRW, fanout.FnQueueCreate, args)
	}
	require.NoError(f, err)
}

func (f *fixture) completeAll(queue string, n int) {
	f.Helper()
	for n > 0 {
		tasks := f.poll(queue, n, await.Limit, time.Hour)
		require.NotEmpty(f, tasks)
		f.complete(queue, tasks...)
		n -= len(tasks)
	}
}

func TestRestore_a_queue_reclaims_the_partitions_that_its_row_has_forgotten(t *testing.T) {
	for _, kind := range []string{"configured", "managed", "only ids", "lost row"} {
		t.Run(kind, func(t *testing.T) {
			store := newStore(t, "")
			f := newFixture(t, store, uncounted)
			f.makeQueue("q", 2)
			backup := f.queueRow("q")
			f.setPartitionCount("q", 5)
			tasks := someTasks(20, false)
			f.add("q", tasks...)
			f.addTo("q", 4, spec("in the last partition"))
			waiting := len(tasks) + 1
			switch kind {
			case "managed":
				backup.Config.Scaling = &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 2}
				m, err := scaling.New(queuerow.ScalingSettings(backup, 2), nil, 0, 0)
				require.NoError(t, err)
				backup.ScalingState = m.Propose(0, 1).Row
			case "only ids":
				f.completeAll("q", waiting)
				waiting = 0
			case "lost row":
				backup = nil
			}
			require.NoError(t, f.Stop(f.ctx))
			f.restoreRow("q", backup)

			var counting atomic.Bool
			reg := prometheus.NewRegistry()
			f = newFixture(t, store, func(o *Options) {
				o.Registerer = reg
				o.Owns = func(id routing.Partition) bool { return id != counted || counting.Load() }
			})
			if backup == nil {
				f.ReclaimPartitions(f.ctx, []routing.Partition{routing.Root("default", "q").Sibling(4)})
				_, err := f.GetRow(f.ctx, "default", "q")
				require.Equal(t, reason.QueueNotFound, reason.Of(err), "the queue may have been deleted")
				f.makeQueue("q", 2)
			}
			counting.Store(true)
			await.True(t, "the tasks are counted", func() bool { _, ok := values(t, reg)["tasks_counted_timestamp_seconds"]; return ok })
			require.EqualValues(t, 5, queuerow.KnownPartitions(f.queueRow("q")))
			require.Zero(t, f.addAgain("q", tasks))
			f.completeAll("q", waiting+1)
		})
	}
}

func TestRestore_a_row_catches_up_with_the_partitions_in_memory(t *testing.T) {
	for name, c := range map[string]struct {
		before, after int32
		change        func(*v1.StoredQueue)
	}{
		"grown":         {2, 5, func(*v1.StoredQueue) {}},
		"shrunk":        {5, 2, func(*v1.StoredQueue) {}},
		"changed again": {2, 5, func(q *v1.StoredQueue) { q.UpdatedAt.Seconds += 3600 }},
		"created again": {2, 5, func(q *v1.StoredQueue) { q.CreatedAt.Seconds += 3600; q.UpdatedAt = q.CreatedAt }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, newStore(t, ""), uncounted)
			f.makeQueue("q", int(c.before))
			backup := f.queueRow("q")
			f.setPartitionCount("q", c.after)
			tasks := someTasks(20, false)
			f.add("q", tasks...)
			_, err := f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			f.describe("q")
			c.change(backup)
			f.restoreRow("q", backup)

			_, err = f.ConfigurePartition(f.ctx, &v1.ConfigurePartitionRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			require.Zero(t, f.addAgain("q", tasks))
			f.completeAll("q", len(tasks)+1)
		})
	}
}

func TestReclaim_leaves_a_queue_alone_that_changed_while_it_was_counted(t *testing.T) {
	f := newFixture(t, newStore(t, ""), uncounted)
	f.makeQueue("q", 2)
	f.addTo("q", 1, spec("x"))
	root, before := routing.Root("default", "q"), f.queueRow("q")
	f.ReclaimPartitions(f.ctx, []routing.Partition{root.Sibling(1), root.Sibling(3)})
	require.NoError(t, f.CatchUp(f.ctx, root, queuerow.RevisionOf(before)))
	require.True(t, proto.Equal(before, f.queueRow("q")))
}
