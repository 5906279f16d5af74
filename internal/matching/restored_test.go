package matching_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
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
func forgetWrites(f *matchingtest.Fixture) (during func(fn func())) {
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
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	forgetting, task := forgetWrites(f), matchingtest.Spec("after the backup")
	f.Add("q", matchingtest.Spec("before the backup"))
	forgetting(func() { f.Add("q", task) })
	require.False(t, f.Add("q", task)[0].GetAlreadyAdded())
	require.EqualValues(t, 2, f.Describe("q").GetCounts().GetReady())
}

func TestRestore_a_waiting_poll_gets_the_task_that_has_come_back(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.RefreshTime, o.IdleTime = time.Millisecond, 200*time.Millisecond })
	forgetting := forgetWrites(f)
	f.Add("q", matchingtest.Spec("before the backup"))
	forgetting(func() { require.Len(t, f.Poll("q", 1, await.Limit, time.Hour), 1) })
	require.Len(t, f.Poll("q", 1, await.Limit, time.Hour), 1)
}

// restoreRow replaces a queue's row without telling its partitions. With nil, the row is lost.
func restoreRow(f *matchingtest.Fixture, queue string, backup *v1.StoredQueue) {
	f.Helper()
	row, err := proto.MarshalOptions{}.MarshalAppend([]byte{rows.FormatV1}, backup)
	require.NoError(f, err)
	args := fanout.QueueArgs(shard.MPCRC32String("default"), []byte("default\x00"+queue), row)
	_, err = f.Router.Call(f.Ctx, f.NamespaceBucket("default"), router.CallRW, fanout.FnQueueDelete, args)
	if err == nil && backup != nil {
		_, err = f.Router.Call(f.Ctx, f.NamespaceBucket("default"), router.CallRW, fanout.FnQueueCreate, args)
	}
	require.NoError(f, err)
}

func completeAll(f *matchingtest.Fixture, queue string, n int) {
	f.Helper()
	for n > 0 {
		tasks := f.Poll(queue, n, await.Limit, time.Hour)
		require.NotEmpty(f, tasks)
		f.Complete(queue, tasks...)
		n -= len(tasks)
	}
}

func TestRestore_a_queue_reclaims_the_partitions_that_its_row_has_forgotten(t *testing.T) {
	for _, kind := range []string{"configured", "managed", "only ids", "lost row"} {
		t.Run(kind, func(t *testing.T) {
			store := matchingtest.NewStore(t, "")
			f := matchingtest.NewFixture(t, store, uncounted)
			f.MakeQueue("q", 2)
			backup := f.QueueRow("q")
			f.SetPartitionCount("q", 5)
			tasks := matchingtest.SomeTasks(20, false)
			f.Add("q", tasks...)
			f.AddTo("q", 4, matchingtest.Spec("in the last partition"))
			waiting := len(tasks) + 1
			switch kind {
			case "managed":
				backup.Config.Scaling = &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 2}
				m, err := scaling.New(queuerow.ScalingSettings(backup, 2), nil, 0, 0)
				require.NoError(t, err)
				backup.ScalingState = m.Propose(0, 1).Row
			case "only ids":
				completeAll(f, "q", waiting)
				waiting = 0
			case "lost row":
				backup = nil
			}
			require.NoError(t, f.Stop(f.Ctx))
			restoreRow(f, "q", backup)

			var counting atomic.Bool
			reg := prometheus.NewRegistry()
			f = matchingtest.NewFixture(t, store, func(o *matching.Options) {
				o.Registerer = reg
				o.Owns = func(id routing.Partition) bool { return id != trend.Home || counting.Load() }
			})
			if backup == nil {
				f.ReclaimPartitions(f.Ctx, []routing.Partition{routing.Root("default", "q").Sibling(4)})
				_, err := f.GetRow(f.Ctx, "default", "q")
				require.Equal(t, reason.QueueNotFound, reason.Of(err), "the queue may have been deleted")
				f.MakeQueue("q", 2)
			}
			counting.Store(true)
			await.True(t, "the tasks are counted", func() bool { _, ok := matchingtest.MetricValues(t, reg)["tasks_counted_timestamp_seconds"]; return ok })
			require.EqualValues(t, 5, queuerow.KnownPartitions(f.QueueRow("q")))
			require.Zero(t, f.AddAgain("q", tasks))
			completeAll(f, "q", waiting+1)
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
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), uncounted)
			f.MakeQueue("q", int(c.before))
			backup := f.QueueRow("q")
			f.SetPartitionCount("q", c.after)
			tasks := matchingtest.SomeTasks(20, false)
			f.Add("q", tasks...)
			_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			f.Describe("q")
			c.change(backup)
			restoreRow(f, "q", backup)

			_, err = f.ConfigurePartition(f.Ctx, &v1.ConfigurePartitionRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			require.Zero(t, f.AddAgain("q", tasks))
			completeAll(f, "q", len(tasks)+1)
		})
	}
}

func TestReclaim_leaves_a_queue_alone_that_changed_while_it_was_counted(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), uncounted)
	f.MakeQueue("q", 2)
	f.AddTo("q", 1, matchingtest.Spec("x"))
	root, before := routing.Root("default", "q"), f.QueueRow("q")
	f.ReclaimPartitions(f.Ctx, []routing.Partition{root.Sibling(1), root.Sibling(3)})
	require.NoError(t, f.CatchUp(f.Ctx, root, queuerow.RevisionOf(before)))
	require.True(t, proto.Equal(before, f.QueueRow("q")))
}

// uncounted keeps an engine from counting all tasks in the background.
func uncounted(o *matching.Options) {
	o.Owns = func(id routing.Partition) bool { return id != trend.Home }
}
