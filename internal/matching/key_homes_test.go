package matching

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var homesRoot = routing.Root("default", "q")

// wanderers returns keys whose homes are 3, 9 and 1 with 4, 16 and 2 partitions.
func wanderers(n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if key := fmt.Sprint(i); keyhome.Home(key, 4) == 3 && keyhome.Home(key, 16) == 9 && keyhome.Home(key, 2) == 1 {
			keys = append(keys, key)
		}
	}
	return keys
}

func tasksOfKeys(keys ...string) (tasks []*v1.TaskSpec) {
	for _, key := range keys {
		t := spec("x")
		t.Key, tasks = key, append(tasks, t)
	}
	return tasks
}

// holders returns the partitions of queue q that hold a key.
func (f *fixture) holders(key string) (numbers []int32) {
	for n := range int32(16) {
		held, err := views.Stored(f.ctx, f.Queues, homesRoot.Sibling(n), func(v *storage.View, uid uint64) (bool, error) { return rows.Holds(v, uid, key) })
		require.NoError(f, err)
		if held {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func TestKey_staysWhereItIs_untilItsLastTaskHasEnded(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	key := wanderers(1)[0]
	var all []*v1.TaskSpec
	addsAt := func(n int32, why string) {
		t.Helper()
		all = append(all, tasksOfKeys(key)...)
		for i, r := range f.add("q", all...) {
			require.Equal(t, i < len(all)-1, r.GetAlreadyAdded(), why)
		}
		require.Equal(t, []int32{n}, f.holders(key), why)
	}
	f.makeQueue("q", 4)
	addsAt(3, "at home")
	f.setPartitionCount("q", 16)
	addsAt(3, "as a stray")
	f.purge("q")
	addsAt(9, "at its new home")
	f.setPartitionCount("q", 2)
	f.Shrink(f.ctx, homesRoot)
	f.unloadAll("q", 16)
	addsAt(9, "in a partition that is being emptied")
	f.purge("q")
	f.Shrink(f.ctx, homesRoot)
	require.EqualValues(t, 2, f.describe("q").GetQueue().GetReadPartitions())
	addsAt(1, "after its former homes are gone")
}

func TestKey_sharesABatch_onlyIfNoOtherPartitionHasToBeAsked(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	key := wanderers(1)[0]
	f.makeQueue("q", 4)
	f.add("q", tasksOfKeys(key)...)
	batcher, shares := f.BatchPartition("default", "q", tasksOfKeys(key)[0])
	require.True(t, shares)
	require.EqualValues(t, 3, batcher)

	f.setPartitionCount("q", 16)
	f.add("q", tasksOfKeys(key)...)
	_, shares = f.BatchPartition("default", "q", tasksOfKeys(key)[0])
	require.False(t, shares)
}

func TestUniqueWindow_keepsItsKeyAndItsPartition_untilItHasClosed(t *testing.T) {
	name := wanderers(1)[0]
	for key, value := range map[string]string{"": name, name: "value"} {
		f := newFixture(t, newStore(t, ""), nil)
		add := func(window time.Duration) *v1.AddTasksResponse_Result {
			task := tasksOfKeys(key)[0]
			task.Unique = &v1.Unique{Value: value, Window: durationpb.New(window)}
			return f.add("q", task)[0]
		}
		shrunk := func() int32 {
			f.Shrink(f.ctx, homesRoot)
			return f.describe("q").GetQueue().GetReadPartitions()
		}
		f.makeQueue("q", 16)
		add(time.Millisecond)
		f.complete("q", f.poll("q", 1, 0, 0)...)
		f.unloadAll("q", 16)
		f.setPartitionCount("q", 4)
		await.True(t, "a closed window keeps nothing", func() bool { return shrunk() == 4 })

		first := add(time.Hour)
		f.complete("q", f.poll("q", 1, 0, 0)...)
		f.setPartitionCount("q", 2)
		require.EqualValues(t, 4, shrunk())
		empty, err := f.dropStored(f.ctx, homesRoot.Sibling(3))
		require.NoError(t, err)
		require.False(t, empty)
		for range 2 { // The second time, the home goes by the list of strays.
			require.Equal(t, first.GetId(), add(time.Hour).GetId())
		}
		_, err = f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(t, err)
	}
}

func TestKey_hasOneHolder_whilePartitionsChangeAndMove(t *testing.T) {
	ring, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].makeQueue("q", 4)
	keys := append(wanderers(2), "a", "b", "c", "d")
	for round := range 9 {
		var wg sync.WaitGroup
		for _, f := range fs {
			wg.Go(func() {
				for range 3 {
					f.add("q", tasksOfKeys(keys...)...)
				}
			})
		}
		fs[0].setPartitionCount("q", []int32{16, 2, 4}[round%3])
		ring.setOwner(func(id routing.Partition) int { return (int(id.Number) + round) % 3 })
		wg.Wait()
		for _, key := range keys {
			require.Len(t, fs[0].holders(key), 1)
		}
		if round%2 == 0 {
			fs[0].purge("q")
		}
	}
}

func TestFormerHome_doesNotAnswer_whileItAcceptsAStray(t *testing.T) {
	f, key := newFixture(t, newStore(t, ""), nil), wanderers(1)[0]
	f.makeQueue("q", 4)
	f.add("q", tasksOfKeys(key)...)
	f.setPartitionCount("q", 16)
	lock := homes.StrayLock(f.Present(homesRoot.Sibling(3)))
	var wg sync.WaitGroup
	// The add waits twice: for the answer to its home, and then to be accepted.
	turn := lock.Join(homes.Accepting)
	wg.Go(func() { f.add("q", tasksOfKeys(key)...) })
	for _, kind := range []homes.StrayWork{homes.Answering, homes.Accepting} {
		await.True(t, "the add waits for its turn", func() bool {
			kinds := lock.Kinds()
			return len(kinds) == 2 && kinds[1] == kind
		})
		f.purge("q")
		if kind == homes.Answering {
			f.addTo("q", 3, tasksOfKeys(key)...)
		}
		next := lock.Join(kind)
		lock.Leave(turn)
		turn = next
	}
	lock.Leave(turn)
	wg.Wait()
	require.Equal(t, []int32{9}, f.holders(key), "the stray left while the task was on its way")
}

func TestKey_isNotStartedAgain_byANodeThatHasMissedTheChange(t *testing.T) {
	store, keys := newStore(t, ""), wanderers(2)
	old, fresh := newFixture(t, store, nil), newFixture(t, store, nil)
	old.makeQueue("q", 4)
	old.add("q", tasksOfKeys(keys[0])...)
	fresh.setPartitionCount("q", 16)
	fresh.add("q", tasksOfKeys(keys[1])...)
	old.add("q", tasksOfKeys(keys[1])...)
	require.Equal(t, []int32{9}, fresh.holders(keys[1]))
}

func TestKey_isFound_afterTheRowOfItsQueueHasGoneBack(t *testing.T) {
	f, key := newFixture(t, newStore(t, ""), nil), wanderers(1)[0]
	f.makeQueue("q", 16)
	f.add("q", tasksOfKeys(key)...)
	f.unloadAll("q", 16)
	_, err := f.ChangeRow(f.ctx, "default", "q", func(q *v1.StoredQueue) error { q.ReadPartitions, q.WritePartitions = 4, 4; return nil })
	require.NoError(t, err)
	f.ReclaimPartitions(f.ctx, []routing.Partition{homesRoot.Sibling(9)})
	f.add("q", tasksOfKeys(key)...)
	require.Equal(t, []int32{9}, f.holders(key))
}

func TestKey_ignoresTheBacklogCap(t *testing.T) {
	f, key := newFixture(t, newStore(t, ""), nil), wanderers(1)[0]
	f.makeQueue("q", 4)
	row, err := f.ChangeRow(f.ctx, "default", "q", func(q *v1.StoredQueue) error {
		require.True(t, queuerow.SetPlacement(q, 4, []byte{0, 0, 0, 200}, 64, f.Now()))
		return nil
	})
	require.NoError(t, err)
	require.Nil(t, row.GetKeyPlacement())
	f.add("q", tasksOfKeys(key)...)
	require.Equal(t, []int32{3}, f.holders(key))
}

func TestTasksOfAKey_keepTheOrderOfTheirRequest(t *testing.T) {
	f, key := newFixture(t, newStore(t, ""), nil), wanderers(1)[0]
	f.makeQueue("q", 4)
	tasks := tasksOfKeys(slices.Repeat([]string{key}, 6)...)
	tasks[2].Id = "00" + uuid.NewString()[2:] // It needs a lookup, unlike those behind it.
	f.add("q", tasks[0])
	f.setPartitionCount("q", 16)
	f.unloadAll("q", 16)
	f.add("q", tasks[1:]...)
	for _, task := range tasks {
		require.Equal(t, task.GetId(), f.poll("q", 1, 0, 0)[0].GetId())
	}
}

// overheard counts calls between the partitions of an engine.
type overheard struct {
	*Engine
	finds, gets, rounds atomic.Int32
}

func newOverheard(t *testing.T) (*fixture, *overheard) {
	calls := &overheard{}
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Peers = calls })
	calls.Engine = f.Engine
	return f, calls
}

func (c *overheard) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return c, true, nil
}

func (c *overheard) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	c.finds.Add(int32(len(req.GetKeys())))
	return c.Engine.FindKeys(ctx, req)
}

func (c *overheard) PartitionGetTask(ctx context.Context, req *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	c.gets.Add(1)
	return c.Engine.PartitionGetTask(ctx, req)
}

func (c *overheard) ShareSlots(ctx context.Context, req *v1.ShareSlotsRequest) (*v1.ShareSlotsResponse, error) {
	c.rounds.Add(1)
	return c.Engine.ShareSlots(ctx, req)
}

func TestFormerHomes_areAskedOnlyAboutTheirStrays_andForgottenWhenTheseHaveLeft(t *testing.T) {
	f, calls := newOverheard(t)
	keys := wanderers(20)
	remembered := func(after int64) bool {
		require.NoError(t, f.SettleKeys(f.ctx, homesRoot))
		row, err := f.GetRow(f.ctx, "default", "q")
		require.NoError(t, err)
		return queuerow.KeyPlacementOf(row, f.Now()+after).Fewest == 4
	}
	f.makeQueue("q", 4)
	f.add("q", tasksOfKeys(keys[0])...)
	f.setPartitionCount("q", 16)
	f.add("q", tasksOfKeys(keys...)...)
	calls.finds.Store(0)
	// These have no former home that is new to partition 9.
	f.add("q", tasksOfKeys(slices.DeleteFunc(wanderers(60)[1:], func(key string) bool { return keyhome.Home(key, 9) != 3 })...)...)
	require.Zero(t, calls.finds.Load())
	require.True(t, remembered(10*rows.DedupWindow), "a key is away from home")
	f.purge("q")
	require.True(t, remembered(0), "its ids are")
	require.False(t, remembered(rows.DedupWindow))
}

func TestFormerHome_withTooManyStraysToList_isAskedAboutEachKey(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	var keys []string
	for i := 0; len(keys) < homes.MaxStrayList+3; i++ {
		if key := fmt.Sprintf("%06d", i); keyhome.Home(key, 2) == 1 {
			keys = append(keys, key)
		}
	}
	f.add("q", tasksOfKeys(keys[1:]...)...)
	f.setPartitionCount("q", 2)
	for n, key := range []string{keys[0], keys[len(keys)-1]} {
		f.add("q", tasksOfKeys(key)...)
		require.Equal(t, []int32{int32(1 - n)}, f.holders(key))
	}
}

func TestTaskWithAKey_isFoundByIt_orByASearchThatLoadsNoOtherPartition(t *testing.T) {
	f, calls := newOverheard(t)
	f.makeQueue("q", 16)
	task := tasksOfKeys(wanderers(1)...)[0]
	f.add("q", task)
	_, err := f.GetTask(f.ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: task.GetId(), Key: task.GetKey()})
	require.NoError(t, err)
	require.EqualValues(t, 1, calls.gets.Load())
	f.get("q", task.GetId())
	f.setPartitionCount("q", 2)
	_, err = f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: task.GetId(), Key: task.GetKey()})
	require.NoError(t, err)
	require.Len(t, f.All(), 1)
}
