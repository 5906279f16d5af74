package keys_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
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

// holders returns the partitions of queue q that hold a key.
func holders(f *matchingtest.Fixture, key string) (numbers []int32) {
	for n := range int32(16) {
		held, err := views.Stored(f.Ctx, f.Queues, homesRoot.Sibling(n), func(v *storage.View, uid uint64) (bool, error) { return rows.Holds(v, uid, key) })
		require.NoError(f, err)
		if held {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func TestKey_staysWhereItIs_untilItsLastTaskHasEnded(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	key := matchingtest.Wanderers(1)[0]
	var all []*v1.TaskSpec
	addsAt := func(n int32, why string) {
		t.Helper()
		all = append(all, matchingtest.TasksOfKeys(key)...)
		for i, r := range f.Add("q", all...) {
			require.Equal(t, i < len(all)-1, r.GetAlreadyAdded(), why)
		}
		require.Equal(t, []int32{n}, holders(f, key), why)
	}
	f.MakeQueue("q", 4)
	addsAt(3, "at home")
	f.SetPartitionCount("q", 16)
	addsAt(3, "as a stray")
	f.Purge("q")
	addsAt(9, "at its new home")
	f.SetPartitionCount("q", 2)
	f.Shrink(f.Ctx, homesRoot)
	f.UnloadAll("q", 16)
	addsAt(9, "in a partition that is being emptied")
	f.Purge("q")
	f.Shrink(f.Ctx, homesRoot)
	require.EqualValues(t, 2, f.Describe("q").GetQueue().GetReadPartitions())
	addsAt(1, "after its former homes are gone")
}

func TestKey_sharesABatch_onlyIfNoOtherPartitionHasToBeAsked(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	key := matchingtest.Wanderers(1)[0]
	f.MakeQueue("q", 4)
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	batcher, shares := f.BatchPartition("default", "q", matchingtest.TasksOfKeys(key)[0])
	require.True(t, shares)
	require.EqualValues(t, 3, batcher)

	f.SetPartitionCount("q", 16)
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	_, shares = f.BatchPartition("default", "q", matchingtest.TasksOfKeys(key)[0])
	require.False(t, shares)
}

func TestUniqueWindow_keepsItsKeyAndItsPartition_untilItHasClosed(t *testing.T) {
	name := matchingtest.Wanderers(1)[0]
	for key, value := range map[string]string{"": name, name: "value"} {
		f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
		add := func(window time.Duration) *v1.AddTasksResponse_Result {
			task := matchingtest.TasksOfKeys(key)[0]
			task.Unique = &v1.Unique{Value: value, Window: durationpb.New(window)}
			return f.Add("q", task)[0]
		}
		shrunk := func() int32 {
			f.Shrink(f.Ctx, homesRoot)
			return f.Describe("q").GetQueue().GetReadPartitions()
		}
		f.MakeQueue("q", 16)
		add(time.Millisecond)
		f.Complete("q", f.Poll("q", 1, 0, 0)...)
		f.UnloadAll("q", 16)
		f.SetPartitionCount("q", 4)
		await.True(t, "a closed window keeps nothing", func() bool { return shrunk() == 4 })

		first := add(time.Hour)
		f.Complete("q", f.Poll("q", 1, 0, 0)...)
		f.SetPartitionCount("q", 2)
		require.EqualValues(t, 4, shrunk())
		empty, err := f.DropStored(f.Ctx, homesRoot.Sibling(3))
		require.NoError(t, err)
		require.False(t, empty)
		for range 2 { // The second time, the home goes by the list of strays.
			require.Equal(t, first.GetId(), add(time.Hour).GetId())
		}
		_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(t, err)
	}
}

func TestKey_hasOneHolder_whilePartitionsChangeAndMove(t *testing.T) {
	ring, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].MakeQueue("q", 4)
	keys := append(matchingtest.Wanderers(2), "a", "b", "c", "d")
	for round := range 9 {
		var wg sync.WaitGroup
		for _, f := range fs {
			wg.Go(func() {
				for range 3 {
					f.Add("q", matchingtest.TasksOfKeys(keys...)...)
				}
			})
		}
		fs[0].SetPartitionCount("q", []int32{16, 2, 4}[round%3])
		ring.SetOwner(func(id routing.Partition) int { return (int(id.Number) + round) % 3 })
		wg.Wait()
		for _, key := range keys {
			require.Len(t, holders(fs[0], key), 1)
		}
		if round%2 == 0 {
			fs[0].Purge("q")
		}
	}
}

func TestFormerHome_doesNotAnswer_whileItAcceptsAStray(t *testing.T) {
	f, key := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil), matchingtest.Wanderers(1)[0]
	f.MakeQueue("q", 4)
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	f.SetPartitionCount("q", 16)
	lock := homes.StrayLock(f.Present(homesRoot.Sibling(3)))
	var wg sync.WaitGroup
	// The add waits twice: for the answer to its home, and then to be accepted.
	turn := lock.Join(homes.Accepting)
	wg.Go(func() { f.Add("q", matchingtest.TasksOfKeys(key)...) })
	for _, kind := range []homes.StrayWork{homes.Answering, homes.Accepting} {
		await.True(t, "the add waits for its turn", func() bool {
			kinds := lock.Kinds()
			return len(kinds) == 2 && kinds[1] == kind
		})
		f.Purge("q")
		if kind == homes.Answering {
			f.AddTo("q", 3, matchingtest.TasksOfKeys(key)...)
		}
		next := lock.Join(kind)
		lock.Leave(turn)
		turn = next
	}
	lock.Leave(turn)
	wg.Wait()
	require.Equal(t, []int32{9}, holders(f, key), "the stray left while the task was on its way")
}

func TestKey_isNotStartedAgain_byANodeThatHasMissedTheChange(t *testing.T) {
	store, keys := matchingtest.NewStore(t, ""), matchingtest.Wanderers(2)
	old, fresh := matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil)
	old.MakeQueue("q", 4)
	old.Add("q", matchingtest.TasksOfKeys(keys[0])...)
	fresh.SetPartitionCount("q", 16)
	fresh.Add("q", matchingtest.TasksOfKeys(keys[1])...)
	old.Add("q", matchingtest.TasksOfKeys(keys[1])...)
	require.Equal(t, []int32{9}, holders(fresh, keys[1]))
}

func TestKey_isFound_afterTheRowOfItsQueueHasGoneBack(t *testing.T) {
	f, key := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil), matchingtest.Wanderers(1)[0]
	f.MakeQueue("q", 16)
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	f.UnloadAll("q", 16)
	_, err := f.ChangeRow(f.Ctx, "default", "q", func(q *v1.StoredQueue) error { q.ReadPartitions, q.WritePartitions = 4, 4; return nil })
	require.NoError(t, err)
	f.ReclaimPartitions(f.Ctx, []routing.Partition{homesRoot.Sibling(9)})
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	require.Equal(t, []int32{9}, holders(f, key))
}

func TestKey_ignoresTheBacklogCap(t *testing.T) {
	f, key := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil), matchingtest.Wanderers(1)[0]
	f.MakeQueue("q", 4)
	row, err := f.ChangeRow(f.Ctx, "default", "q", func(q *v1.StoredQueue) error {
		require.True(t, queuerow.SetPlacement(q, 4, []byte{0, 0, 0, 200}, 64, f.Now()))
		return nil
	})
	require.NoError(t, err)
	require.Nil(t, row.GetKeyPlacement())
	f.Add("q", matchingtest.TasksOfKeys(key)...)
	require.Equal(t, []int32{3}, holders(f, key))
}

func TestTasksOfAKey_keepTheOrderOfTheirRequest(t *testing.T) {
	f, key := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil), matchingtest.Wanderers(1)[0]
	f.MakeQueue("q", 4)
	tasks := matchingtest.TasksOfKeys(slices.Repeat([]string{key}, 6)...)
	tasks[2].Id = "00" + uuid.NewString()[2:] // It needs a lookup, unlike those behind it.
	f.Add("q", tasks[0])
	f.SetPartitionCount("q", 16)
	f.UnloadAll("q", 16)
	f.Add("q", tasks[1:]...)
	for _, task := range tasks {
		require.Equal(t, task.GetId(), f.Poll("q", 1, 0, 0)[0].GetId())
	}
}

func TestFormerHomes_areAskedOnlyAboutTheirStrays_andForgottenWhenTheseHaveLeft(t *testing.T) {
	f, calls := matchingtest.NewOverheard(t)
	keys := matchingtest.Wanderers(20)
	remembered := func(after int64) bool {
		require.NoError(t, f.SettleKeys(f.Ctx, homesRoot))
		row, err := f.GetRow(f.Ctx, "default", "q")
		require.NoError(t, err)
		return queuerow.KeyPlacementOf(row, f.Now()+after).Fewest == 4
	}
	f.MakeQueue("q", 4)
	f.Add("q", matchingtest.TasksOfKeys(keys[0])...)
	f.SetPartitionCount("q", 16)
	f.Add("q", matchingtest.TasksOfKeys(keys...)...)
	calls.Finds.Store(0)
	// These have no former home that is new to partition 9.
	f.Add("q", matchingtest.TasksOfKeys(slices.DeleteFunc(matchingtest.Wanderers(60)[1:], func(key string) bool { return keyhome.Home(key, 9) != 3 })...)...)
	require.Zero(t, calls.Finds.Load())
	require.True(t, remembered(10*rows.DedupWindow), "a key is away from home")
	f.Purge("q")
	require.True(t, remembered(0), "its ids are")
	require.False(t, remembered(rows.DedupWindow))
}

func TestFormerHome_withTooManyStraysToList_isAskedAboutEachKey(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	var keys []string
	for i := 0; len(keys) < homes.MaxStrayList+3; i++ {
		if key := fmt.Sprintf("%06d", i); keyhome.Home(key, 2) == 1 {
			keys = append(keys, key)
		}
	}
	f.Add("q", matchingtest.TasksOfKeys(keys[1:]...)...)
	f.SetPartitionCount("q", 2)
	for n, key := range []string{keys[0], keys[len(keys)-1]} {
		f.Add("q", matchingtest.TasksOfKeys(key)...)
		require.Equal(t, []int32{int32(1 - n)}, holders(f, key))
	}
}

func TestTaskWithAKey_isFoundByIt_orByASearchThatLoadsNoOtherPartition(t *testing.T) {
	f, calls := matchingtest.NewOverheard(t)
	f.MakeQueue("q", 16)
	task := matchingtest.TasksOfKeys(matchingtest.Wanderers(1)...)[0]
	f.Add("q", task)
	_, err := f.GetTask(f.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: task.GetId(), Key: task.GetKey()})
	require.NoError(t, err)
	require.EqualValues(t, 1, calls.Gets.Load())
	f.Get("q", task.GetId())
	f.SetPartitionCount("q", 2)
	_, err = f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: task.GetId(), Key: task.GetKey()})
	require.NoError(t, err)
	require.Len(t, f.All(), 1)
}
