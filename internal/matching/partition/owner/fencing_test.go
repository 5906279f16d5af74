package owner_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestFencing_of_two_owners_the_older_learns_it_at_its_next_write_and_nothing_is_lost(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	a, b := matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil) // both believe they own everything
	a.Add("q", matchingtest.Spec("1"))
	held := a.Poll("q", 1, 0, time.Hour)
	a.Add("q", matchingtest.Spec("2"))
	b.Add("q", matchingtest.Spec("3")) // takes the partition over

	_, err := a.PartitionAddTasks(a.Ctx, &v1.PartitionAddTasksRequest{Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("4")}}})
	require.Equal(t, reason.PartitionMoved, reason.Of(err))
	require.True(t, reason.Retryable(reason.Of(err)))
	await.True(t, "it drops the partition at once", func() bool { return !a.IsLoaded("q", 0) })

	require.Empty(t, b.Complete("q", held...)[0], "the new owner knows the leases of the old one")
	got := map[string]bool{}
	for len(got) < 2 {
		for _, task := range b.Poll("q", 10, 10*time.Second, 0) {
			got[string(task.GetPayload())] = true
		}
	}
	require.Equal(t, map[string]bool{"2": true, "3": true}, got)
}

func TestFencing_an_owner_learns_from_its_reads_that_it_lost_the_partition(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	a, b := matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil)
	s := matchingtest.Spec("1")
	a.Add("q", s)
	b.Add("q", matchingtest.Spec("2"))
	_, err := a.PartitionGetTask(a.Ctx, &v1.PartitionGetTaskRequest{Request: &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()}})
	require.Equal(t, reason.PartitionMoved, reason.Of(err), "rows that another owner has changed do not fit to what it has in memory")
	await.True(t, "it drops the partition", func() bool { return !a.IsLoaded("q", 0) })
	require.Equal(t, "1", string(a.Get("q", s.GetId()).GetPayload()), "and takes it again when it is asked to")
}

func TestFencing_an_owner_that_soon_gets_its_partition_back_does_not_answer_from_old_memory(t *testing.T) {
	const delay = 100 * time.Millisecond
	began := time.Now() // The delay runs from the first change of owners.
	ring, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, func(o *matching.Options) { o.OwnershipDelay = delay })
	a, b := fs[0], fs[1]
	// If the delay ends during this, the partitions are unloaded, and the test shows less.
	meanwhile := func(fn func()) {
		ring.SetOwner(func(routing.Partition) int { return 1 })
		fn()
		ring.SetOwner(func(routing.Partition) int { return 0 })
	}
	a.MakeQueue("q", 3)
	var tasks []*v1.TaskSpec
	for range 20 {
		tasks = append(tasks, matchingtest.Spec("x"))
	}
	a.Add("q", tasks...)
	meanwhile(func() { b.Add("q", matchingtest.SomeTasks(20, true)...) })
	require.EqualValues(t, 40, a.Describe("q").GetCounts().GetReady())

	require.Empty(t, a.Poll("polled", 1, 0, 0))
	meanwhile(func() { b.Add("polled", matchingtest.Spec("x")) })
	require.Len(t, a.Poll("polled", 1, 0, 0), 1)

	require.Empty(t, a.Poll("waited for", 1, 0, 0))
	got := make(chan int)
	go func() { got <- len(a.Poll("waited for", 1, 10*time.Second, 0)) }()
	await.True(t, "the poll waits", func() bool { return a.Describe("waited for").GetPartitions()[0].GetWaitingPolls() == 1 })
	meanwhile(func() { b.Add("waited for", matchingtest.Spec("x")) })
	unloaded := time.Since(began) >= delay
	n := <-got
	if n == 0 && unloaded { // That ends a poll.
		n = len(a.Poll("waited for", 1, 10*time.Second, 0))
	}
	require.Equal(t, 1, n)
}

func TestFencing_two_owners_of_everything_lose_and_repeat_nothing(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	fs := []*matchingtest.Fixture{matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil)}
	fs[0].MakeQueue("q", 3)
	const perCaller = 40
	var wg sync.WaitGroup
	var mu sync.Mutex
	completed := map[string]int{}
	ctx, stop := context.WithCancel(fs[0].Ctx)
	var workers sync.WaitGroup
	for i := range 2 {
		f := fs[i]
		workers.Go(func() {
			for ctx.Err() == nil {
				resp, err := f.PollTasks(ctx, matchingtest.PollRequest("q", 5, 200*time.Millisecond))
				if err != nil {
					continue // it may have lost the partition
				}
				for _, task := range resp.GetTasks() {
					done, err := f.CompleteTasks(fs[0].Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
					if err == nil && done.GetResults()[0].GetError() == nil {
						mu.Lock()
						completed[task.GetId()]++
						mu.Unlock()
					}
				}
			}
		})
	}
	ids := make([][]string, 4)
	for i := range 4 {
		wg.Go(func() {
			for range perCaller {
				s := matchingtest.Spec("x")
				fs[i%2].Add("q", s)
				ids[i] = append(ids[i], s.GetId())
			}
		})
	}
	wg.Wait()
	await.True(t, "all are completed", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(completed) == 4*perCaller
	})
	stop()
	workers.Wait()
	for _, all := range ids {
		for _, id := range all {
			require.Equal(t, 1, completed[id], "task %s", id)
		}
	}
}

func TestStoreError_aFunctionOnAnotherNodeKeepsItsReason(t *testing.T) {
	err := new(fanout.Queues).StoreError(storage.DecodeError(storage.EncodeError(fence.ErrMoved)))
	if reason.Of(err) != reason.PartitionMoved {
		t.Errorf("%v has the reason %q", err, reason.Of(err))
	}
}

func TestFencing_an_owner_that_soon_gets_its_partition_back_follows_what_was_set_meanwhile(t *testing.T) {
	ring, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, func(o *matching.Options) { o.OwnershipDelay = time.Hour })
	a, b := fs[0], fs[1]
	a.MakeQueue("q", 1)
	a.Add("q", matchingtest.Spec("x"))

	// The other node hears of each change, but has no reason to take the partition.
	ring.SetOwner(func(routing.Partition) int { return 1 })
	_, err := b.PauseQueue(b.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	ring.SetOwner(func(routing.Partition) int { return 0 })
	require.Empty(t, a.Poll("q", 1, 0, 0))

	ring.SetOwner(func(routing.Partition) int { return 1 })
	_, err = b.ResumeQueue(b.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	ring.SetOwner(func(routing.Partition) int { return 0 })
	require.Len(t, a.Poll("q", 1, 10*time.Second, 0), 1)
}

func TestFencing_an_owner_gets_the_tasks_of_a_node_with_outdated_news_that_never_tells_it(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		_, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, func(o *matching.Options) {
			o.Owns = func(id routing.Partition) bool { return id != trend.Home }
			o.RefreshTime = time.Hour
			o.IdleTime = time.Hour
		})
		owner, other := fs[0], fs[1]
		owner.MakeQueue("q", 1)
		owner.PartitionsMoved()
		ctx, cancel := context.WithCancel(owner.Ctx)
		var working sync.WaitGroup
		defer working.Wait()
		defer cancel()
		var got atomic.Bool
		working.Go(func() { owner.Work(ctx, "q", 1, time.Hour, func(*v1.LeasedTask) { got.Store(true) }) })
		time.Sleep(5 * time.Second)

		other.AddTo("q", 0, matchingtest.Spec("x"))
		time.Sleep(3 * time.Second)
		require.True(t, got.Load())
	})
}

func TestFencing_an_owner_gets_the_tasks_that_a_node_with_outdated_news_has_added(t *testing.T) {
	for name, c := range map[string]struct{ partitions, addedTo int32 }{"root": {1, 0}, "child": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			var outdated atomic.Bool
			_, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, func(o *matching.Options) {
				owns := o.Owns
				o.Owns = func(id routing.Partition) bool { return owns(id) || outdated.Load() }
				// Nothing periodic may find the task.
				o.RefreshTime = time.Hour
				o.IdleTime = time.Hour
			})
			owner, other := fs[0], fs[1]
			owner.MakeQueue("q", int(c.partitions))
			owner.AddTo("q", c.addedTo, matchingtest.Spec("first"))
			owner.Complete("q", owner.Poll("q", 1, 0, 0)...)
			ctx, cancel := context.WithCancel(owner.Ctx)
			var working sync.WaitGroup
			defer working.Wait()
			defer cancel()
			var got atomic.Bool
			working.Go(func() { owner.Work(ctx, "q", 1, time.Hour, func(*v1.LeasedTask) { got.Store(true) }) })
			await.True(t, "the poll waits", func() bool { return owner.Describe("q").GetPartitions()[0].GetWaitingPolls() == 1 })

			outdated.Store(true)
			other.AddTo("q", c.addedTo, matchingtest.Spec("second"))
			outdated.Store(false)
			other.OwnershipChanged()
			await.True(t, "the worker gets the task", got.Load)
		})
	}
}
