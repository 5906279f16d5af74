package autoscale_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// A queue that goes from 1 to 32 partitions and back, on two nodes, while tasks are
// added and processed, loses none and repeats none.
func TestScaling_from_1_to_32_partitions_and_back_loses_nothing(t *testing.T) {
	tier.Declare(t, tier.CI)
	_, fs := matchingtest.NewCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, matchingtest.QuickScaling)
	f := fs[0]
	f.MakeQueue("q", 1)
	var (
		added   sync.Map
		seen    sync.Map
		nAdded  atomic.Int64
		repeats atomic.Int64
		adding  = make(chan struct{})
		wg      sync.WaitGroup
	)
	for i := range 4 {
		wg.Go(func() {
			f := fs[i%2]
			for n := 0; ; n++ {
				select {
				case <-adding:
					return
				case <-time.After(2 * time.Millisecond):
				}
				tasks := make([]*v1.TaskSpec, 1+n%5)
				for k := range tasks {
					tasks[k] = matchingtest.Spec("x")
				}
				resp, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: tasks})
				if err != nil {
					// Changed twice while the call was under way: it may be tried again.
					if why := reason.Of(err); why != reason.StalePartitionCounts && why != reason.OutcomeUnknown {
						t.Errorf("add: %v", err)
						return
					}
					continue
				}
				for k, r := range resp.GetResults() {
					if r.GetAlreadyAdded() {
						t.Errorf("task %s was there already", tasks[k].GetId())
					}
					added.Store(r.GetId(), true)
					nAdded.Add(1)
				}
			}
		})
	}
	ctx, stop := context.WithCancel(f.Ctx)
	var workers sync.WaitGroup
	for i := range 8 {
		workers.Go(func() {
			f := fs[i%2]
			for ctx.Err() == nil {
				resp, err := f.PollTasks(ctx, matchingtest.PollRequest("q", 10, 200*time.Millisecond))
				if err != nil && ctx.Err() == nil && reason.Of(err) != reason.StalePartitionCounts {
					t.Errorf("poll: %v", err)
					return
				}
				done := &v1.CompleteTasksRequest{Namespace: "default", Queue: "q"}
				for _, task := range resp.GetTasks() {
					if _, again := seen.LoadOrStore(task.GetId(), true); again {
						repeats.Add(1)
					}
					done.LeaseTokens = append(done.LeaseTokens, task.GetLeaseToken())
				}
				if len(done.GetLeaseTokens()) == 0 {
					continue
				}
				if _, err := f.CompleteTasks(f.Ctx, done); err != nil {
					t.Errorf("complete: %v", err)
				}
			}
		})
	}
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 32})
	await.True(t, "32 partitions", func() bool { return f.HasPartitions("q", 32, true) })
	upTo := nAdded.Load()
	await.True(t, "tasks were added to them", func() bool { return nAdded.Load() > upTo+300 })
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 1})
	await.True(t, "one partition", func() bool { return f.HasPartitions("q", 1, true) })
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_OFF})
	await.True(t, "control is back with the configuration", func() bool { return f.HasPartitions("q", 1, false) })
	close(adding)
	wg.Wait()
	await.True(t, "all tasks are done", func() (all bool) {
		added.Range(func(id, _ any) bool { _, all = seen.Load(id); return all })
		return all
	})
	stop()
	workers.Wait()
	if n := repeats.Load(); n > 0 {
		t.Errorf("%d tasks came twice", n)
	}
}

func TestScaling_follows_the_rate_of_adds(t *testing.T) {
	tier.Declare(t, tier.CI)
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 1)
	second := durationpb.New(time.Second)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, MaxPartitions: 4,
		Up: []*v1.QueueScaling_Rule{{Window: second, Rate: 20}}, Down: []*v1.QueueScaling_Rule{{Window: second, Rate: 10}}})
	await.True(t, "4 partitions", func() bool {
		f.Add("q", matchingtest.Spec("a"), matchingtest.Spec("b"), matchingtest.Spec("c"), matchingtest.Spec("d"), matchingtest.Spec("e"), matchingtest.Spec("f"), matchingtest.Spec("g"), matchingtest.Spec("h"))
		return f.HasPartitions("q", 4, true)
	})
	await.True(t, "the description says so", func() bool { return f.Describe("q").GetScaling().GetTarget() == 4 })
	require.EqualValues(t, 1, f.Describe("q").GetQueue().GetConfig().GetPartitions())
	f.Purge("q")
	await.True(t, "one partition when nothing is added", func() bool { return f.HasPartitions("q", 1, true) })
}

// A partition with a task, even a delayed or a dead one, stays among those that are
// polled and listed.
func TestScaling_draining_partition_stays_until_it_is_empty(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 4)
	late := matchingtest.Spec("late")
	late.RunAt = timestamppb.New(time.Now().Add(time.Hour))
	f.AddTo("q", 2, late)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 1})
	counts := func() (read, write int32) {
		d, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(t, err)
		return d.GetQueue().GetReadPartitions(), d.GetQueue().GetWritePartitions()
	}
	await.True(t, "3 partitions to poll", func() bool { read, write := counts(); return read == 3 && write == 2 })
	// However often it is asked.
	asked := askedFor(f, "q")
	await.True(t, "some rounds", func() bool { return askedFor(f, "q") > asked+5 })
	read, _ := counts()
	require.EqualValues(t, 3, read)
	f.Purge("q")
	await.True(t, "one partition", func() bool { return f.HasPartitions("q", 1, true) })
}

// askedFor is when the root was last seen to look.
func askedFor(f *matchingtest.Fixture, queue string) int64 {
	return autoscale.Rounds(f.Present(routing.Partition{Namespace: "default", Queue: queue}))
}

// A draining partition that is not in memory, and one whose owner cannot be reached,
// are looked up in the store.
func TestScaling_draining_unloaded_or_unreachable_partition_does_not_block(t *testing.T) {
	r, fs := matchingtest.NewCluster(t, 1, func(routing.Partition) int { return 0 }, matchingtest.QuickScaling)
	f := fs[0]
	f.MakeQueue("q", 4)
	for n := range int32(4) {
		f.AddTo("q", n, matchingtest.Spec(fmt.Sprint(n)))
	}
	f.Purge("q")
	f.UnloadAll("q", 4)
	r.SetOwner(func(id routing.Partition) int { return min(-int(id.Number)+1, 0) }) // nobody owns 2 and 3
	// This loads the root. After the change, an add would have to ask the former home of its id, which may have no owner.
	f.AddTo("q", 0, matchingtest.Spec("root"))
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 1})
	await.True(t, "one partition", func() bool {
		q, err := f.GetRow(f.Ctx, "default", "q")
		require.NoError(t, err)
		return q.GetReadPartitions() == 1
	})
}

func TestScaling_shadow_mode_only_tells(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 2)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_SHADOW, FixedPartitions: 7})
	f.Add("q", matchingtest.Spec("a"))
	await.True(t, "a shadow target", func() bool {
		d, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(t, err)
		return d.GetScaling().GetShadowTarget() == 7
	})
	require.True(t, f.HasPartitions("q", 2, false))
}

func TestScaling_settings_that_cannot_be_are_refused(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	for _, s := range []*v1.QueueScaling{
		{MinPartitions: 5, MaxPartitions: 2},
		{FixedPartitions: -1},
		{MaxPartitions: 10_000},
		{Up: []*v1.QueueScaling_Rule{{Rate: 1}}},
		{Mode: 99},
	} {
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "r", Config: &v1.QueueConfig{Scaling: s}})
		require.Equal(t, reason.InvalidScaling, reason.Of(err), "%v", s)
		_, err = f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Scaling: s}})
		require.Equal(t, reason.InvalidScaling, reason.Of(err), "%v", s)
	}
}

// Another owner of the root goes on with what is stored, and an update of something
// else leaves managed counts alone.
func TestScaling_another_owner_goes_on(t *testing.T) {
	r, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, matchingtest.QuickScaling)
	fs[0].MakeQueue("q", 2)
	fs[0].SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 6})
	fs[0].Add("q", matchingtest.Spec("a"))
	await.True(t, "6 partitions", func() bool { return fs[0].HasPartitions("q", 6, true) })
	_, err := fs[0].UpdateQueue(fs[0].Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q",
		Config: &v1.QueueConfig{MaxAttempts: 3}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"max_attempts"}}})
	require.NoError(t, err)
	require.True(t, fs[0].HasPartitions("q", 6, true))
	r.SetOwner(func(routing.Partition) int { return 1 })
	fs[1].SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 3})
	fs[1].Purge("q")
	await.True(t, "3 partitions", func() bool { return fs[1].HasPartitions("q", 3, true) })
	fs[1].SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_OFF})
	await.True(t, "2 partitions, as configured", func() bool { return fs[1].HasPartitions("q", 2, false) })
}
