package matching

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func (f *fixture) limitQueue(limit *int32) {
	f.Helper()
	_, err := f.ChangeRow(f.ctx, "default", "q", func(q *v1.StoredQueue) error { q.Config.Concurrency = limit; return nil })
	require.NoError(f, err)
}

// leaseExactly leases n tasks of queue q and checks that it cannot have another one.
func (f *fixture) leaseExactly(n int) (tasks []*v1.LeasedTask) {
	f.Helper()
	await.True(f, "the free slots are used", func() bool {
		tasks = append(tasks, f.poll("q", 100, 0, time.Hour)...)
		return len(tasks) >= n
	})
	require.Len(f, append(tasks, f.poll("q", 100, 0, time.Hour)...), n)
	return tasks
}

func TestQueueConcurrency_countsAllLeases_throughChangesAndRestarts(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	f.add("q", someTasks(40, true)...)
	early := f.poll("q", 1, 0, time.Hour)
	f.limitQueue(new(int32(3)))
	leased := f.leaseExactly(2)
	require.True(t, f.describe("q").GetStats().GetConcurrencyLimited())
	f.unloadAll("q", 4)
	f.setPartitionCount("q", 16)
	f.add("q", someTasks(20, true)...)
	f.leaseExactly(0)
	f.limitQueue(new(int32(2)))
	f.complete("q", early...)
	f.leaseExactly(0)
	f.complete("q", leased...)
	f.setPartitionCount("q", 2)
	f.complete("q", f.leaseExactly(2)...)
	f.limitQueue(new(int32(0)))
	f.leaseExactly(0)
	f.limitQueue(nil)
	f.leaseExactly(55)
}

func TestQueueConcurrency_ofOne_reachesAllOf16Partitions_whileTheyMove(t *testing.T) {
	ring, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].makeQueue("q", 16)
	fs[0].limitQueue(new(int32(1)))
	fs[0].add("q", someTasks(40, true)...)
	ctx, stop := context.WithCancel(fs[0].ctx)
	defer stop()
	var done atomic.Int32
	var wg sync.WaitGroup
	for _, f := range fs {
		wg.Go(func() {
			f.work(ctx, "q", 5, await.Limit, func(*v1.LeasedTask) {
				if n := f.describe("q").GetCounts().GetLeased(); n > 1 {
					t.Errorf("%d tasks are leased", n)
				}
				if n := int(done.Add(1)); n == 40 {
					stop()
				} else if n%10 == 0 {
					ring.setOwner(func(id routing.Partition) int { return (int(id.Number) + n) % 3 })
				}
			})
		})
	}
	wg.Wait()
	require.EqualValues(t, 40, done.Load())
}

func TestQueueConcurrency_ofOnePartition_needsNoRoundPerTask(t *testing.T) {
	f, calls := newOverheard(t)
	f.add("q", someTasks(20, true)...)
	f.limitQueue(new(int32(1)))
	for range 20 {
		f.complete("q", f.leaseExactly(1)...)
	}
	require.Less(t, calls.rounds.Load(), int32(10))
}

func TestQueueConcurrency_holdsWhileTwoNodesBelieveThatTheyOwnEverything(t *testing.T) {
	store := newStore(t, "")
	old, fresh := newFixture(t, store, nil), newFixture(t, store, nil)
	old.makeQueue("q", 4)
	old.limitQueue(new(int32(8)))
	old.add("q", someTasks(40, true)...)
	// The old owners are left with slots that they have not used.
	fresh.leaseExactly(8 - len(old.poll("q", 1, 0, time.Hour)))
	old.leaseExactly(0)
}
