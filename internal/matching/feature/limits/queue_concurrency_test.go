package limits_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func limitQueue(f *matchingtest.Fixture, limit *int32) {
	f.Helper()
	_, err := f.ChangeRow(f.Ctx, "default", "q", func(q *v1.StoredQueue) error { q.Config.Concurrency = limit; return nil })
	require.NoError(f, err)
}

// leaseExactly leases n tasks of queue q and checks that it cannot have another one.
func leaseExactly(f *matchingtest.Fixture, n int) (tasks []*v1.LeasedTask) {
	f.Helper()
	await.True(f, "the free slots are used", func() bool {
		tasks = append(tasks, f.Poll("q", 100, 0, time.Hour)...)
		return len(tasks) >= n
	})
	require.Len(f, append(tasks, f.Poll("q", 100, 0, time.Hour)...), n)
	return tasks
}

func TestQueueConcurrency_countsAllLeases_throughChangesAndRestarts(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	f.Add("q", matchingtest.SomeTasks(40, true)...)
	early := f.Poll("q", 1, 0, time.Hour)
	limitQueue(f, new(int32(3)))
	leased := leaseExactly(f, 2)
	require.True(t, f.Describe("q").GetStats().GetConcurrencyLimited())
	f.UnloadAll("q", 4)
	f.SetPartitionCount("q", 16)
	f.Add("q", matchingtest.SomeTasks(20, true)...)
	leaseExactly(f, 0)
	limitQueue(f, new(int32(2)))
	f.Complete("q", early...)
	leaseExactly(f, 0)
	f.Complete("q", leased...)
	f.SetPartitionCount("q", 2)
	f.Complete("q", leaseExactly(f, 2)...)
	limitQueue(f, new(int32(0)))
	leaseExactly(f, 0)
	limitQueue(f, nil)
	leaseExactly(f, 55)
}

func TestQueueConcurrency_ofOne_reachesAllOf16Partitions_whileTheyMove(t *testing.T) {
	ring, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].MakeQueue("q", 16)
	limitQueue(fs[0], new(int32(1)))
	fs[0].Add("q", matchingtest.SomeTasks(40, true)...)
	ctx, stop := context.WithCancel(fs[0].Ctx)
	defer stop()
	var done atomic.Int32
	var wg sync.WaitGroup
	for _, f := range fs {
		wg.Go(func() {
			f.Work(ctx, "q", 5, await.Limit, func(*v1.LeasedTask) {
				if n := f.Describe("q").GetCounts().GetLeased(); n > 1 {
					t.Errorf("%d tasks are leased", n)
				}
				if n := int(done.Add(1)); n == 40 {
					stop()
				} else if n%10 == 0 {
					ring.SetOwner(func(id routing.Partition) int { return (int(id.Number) + n) % 3 })
				}
			})
		})
	}
	wg.Wait()
	require.EqualValues(t, 40, done.Load())
}

func TestQueueConcurrency_ofOnePartition_needsNoRoundPerTask(t *testing.T) {
	f, calls := matchingtest.NewOverheard(t)
	f.Add("q", matchingtest.SomeTasks(20, true)...)
	limitQueue(f, new(int32(1)))
	for range 20 {
		f.Complete("q", leaseExactly(f, 1)...)
	}
	require.Less(t, calls.Rounds.Load(), int32(10))
}

func TestQueueConcurrency_holdsWhileTwoNodesBelieveThatTheyOwnEverything(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	old, fresh := matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil)
	old.MakeQueue("q", 4)
	limitQueue(old, new(int32(8)))
	old.Add("q", matchingtest.SomeTasks(40, true)...)
	// The old owners are left with slots that they have not used.
	leaseExactly(fresh, 8-len(old.Poll("q", 1, 0, time.Hour)))
	leaseExactly(old, 0)
}
