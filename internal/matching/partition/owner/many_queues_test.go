package owner_test

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// addToMany adds one task to each of the queues "0" to n-1.
func addToMany(t testing.TB, e *matching.Engine, n int) {
	var g errgroup.Group
	g.SetLimit(16)
	for i := range n {
		g.Go(func() error {
			_, err := e.AddTasks(t.Context(), &v1.AddTasksRequest{Namespace: "default", Queue: strconv.Itoa(i), Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
			return err
		})
	}
	require.NoError(t, g.Wait())
}

// liveBytes returns the heap that the queues have allocated outside of the store, as far as the profile has it.
func liveBytes() (sum int64) {
	runtime.GC()
	runtime.GC() // for pools
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, n+1000)
	n, _ = runtime.MemProfile(records, false)
	for _, r := range records[:n] {
		for frames, more := runtime.CallersFrames(r.Stack()), true; more; {
			var f runtime.Frame
			if f, more = frames.Next(); strings.Contains(f.Function, "/internal/shard/") {
				break
			}
			if strings.Contains(f.Function, "/internal/matching") || strings.Contains(f.Function, "/internal/diagnose/") {
				sum += r.InUseBytes()
				break
			}
		}
	}
	return sum
}

func TestIdleQueues_stayWithinTheirBudgets(t *testing.T) {
	const queues = 100
	for name, c := range map[string]struct {
		memory, bytesEach int64
		loaded            int
	}{
		"in memory": {1 << 30, 15 << 10, queues},
		"unloaded":  {1, 1500, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.MemoryBytes, o.MetricQueues, o.HistoryQueues = c.memory, -1, -1 })
			f.Add("first", matchingtest.Spec("x")) // for what a process sets up once
			_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "first", Force: true})
			require.NoError(t, err)
			defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
			runtime.MemProfileRate = 1
			bytes, goroutines := liveBytes(), runtime.NumGoroutine()
			addToMany(t, f.Engine, queues)
			await.True(t, "the queues are idle, and have no goroutines", func() bool {
				f.Shed()
				return len(f.All()) == c.loaded && runtime.NumGoroutine() < goroutines+queues/4
			})
			// Tasks are counted in the background, and a count needs some 60 kB while it runs.
			var each int64
			await.NoError(t, "the queues are within their budget", func() error {
				each = (liveBytes() - bytes) / queues
				if each > c.bytesEach {
					return fmt.Errorf("%d bytes for each queue; the budget is %d", each, c.bytesEach)
				}
				return nil
			})
			t.Logf("%d bytes for each queue", each)
		})
	}
}

func TestMemoryLimit_unloadsNothingThatIsNeededAndLosesNothing(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.MemoryBytes = 1 })
	f.Add("leased", matchingtest.Spec("x"))
	leased := f.Poll("leased", 1, time.Minute, time.Hour)
	later := matchingtest.Spec("later")
	later.Delay = durationpb.New(time.Hour)
	f.Add("delayed", later)
	addToMany(t, f.Engine, 40)

	await.True(t, "one partition is left", func() bool { f.Shed(); return len(f.All()) == 1 })
	require.True(t, f.InMemory(routing.Root("default", "leased")))
	require.GreaterOrEqual(t, f.Metric("partition_evictions_total"), 41.0)
	require.Less(t, f.Metric("loaded_bytes"), 2.0*partition.EmptyBytes)
	require.Equal(t, []string{""}, f.Complete("leased", leased...))
	require.EqualValues(t, 1, f.Describe("delayed").GetCounts().GetDelayed())
	for i := range 40 {
		require.Len(t, f.Poll(strconv.Itoa(i), 2, time.Minute, 0), 1)
	}
}

func TestNewQueues_doNotHideThoseThatExist(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("old", 3)
	addToMany(t, f.Engine, 50)
	f.Add("old", matchingtest.Spec("x"))
	d := f.Describe("old")
	require.Len(t, d.GetPartitions(), 3)
	require.EqualValues(t, 1, d.GetCounts().GetReady())
}

func TestNewQueue_followsAChangeBeforeItsFirstLoad(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	// The first add creates the queue, but does not get to load its partition.
	require.NoError(t, f.WhileUnloaded(f.Ctx, routing.Root("default", "q"), func() error {
		ctx, cancel := context.WithCancel(f.Ctx)
		var g errgroup.Group
		g.Go(func() error {
			_, err := f.AddTasks(ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
			return err
		})
		await.True(t, "the queue exists", func() bool { _, err := f.GetRow(f.Ctx, "default", "q"); return err == nil })
		cancel()
		require.Error(t, g.Wait())
		return nil
	}))
	_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	f.Add("q", matchingtest.Spec("x"))
	require.Empty(t, f.Poll("q", 1, 0, 0))
}

func TestNewPartition_hasNothingToLoad(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	m := rows.NewMeta(7)
	require.NoError(t, f.Router.View(f.Ctx, 1, router.CallMR, func(v *storage.View) error {
		loaded, err := rows.Load(v, m)
		require.Equal(t, loaded, rows.Empty(m))
		return err
	}))
}

func TestDepth_ofManyQueuesFollowsTheirChanges(t *testing.T) {
	reg := storage.NewRegistry()
	matching.RegisterFunctions(reg)
	reg.Register("remove", func(tx *storage.Tx, key []byte) ([]byte, error) { return nil, tx.Delete(rows.SpaceMeta, key) })
	f := matchingtest.NewFixture(t, matchingtest.NewStoreOf(t, "", reg), nil)
	monitor := func() func() map[string]depth.Count {
		var counts map[string]depth.Count
		ignore := func(context.Context, []routing.Partition) {}
		m := depth.New(depth.Options{Router: f.Router, Many: 1, Load: ignore, Reclaim: ignore, Counted: func(found depth.Counts) {
			counts = map[string]depth.Count{}
			for c := range found.All() {
				c.Age = min(c.Age, 1)
				counts[c.Queue] = c
			}
		}})
		return func() map[string]depth.Count {
			require.NoError(t, m.Measure(f.Ctx))
			return counts
		}
	}
	addToMany(t, f.Engine, 60)
	f.MakeQueue("wide", 3)
	follow := monitor()
	follow()
	follow() // reads the last writes again

	// No journal has this write, so it shows that the queue is not read.
	unread := routing.Root("default", "59")
	_, err := f.Router.Call(f.Ctx, f.BucketOf(unread), router.CallRW, "remove", []byte(unread.Key()))
	require.NoError(t, err)
	soon := matchingtest.Spec("soon")
	soon.Delay = durationpb.New(300 * time.Millisecond)
	f.Add("0", soon)
	f.Complete("1", f.Poll("1", 1, time.Minute, 0)...)
	f.Poll("2", 1, time.Minute, time.Hour)
	_, err = f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "3"})
	require.NoError(t, err)
	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "4", Force: true})
	require.NoError(t, err)
	f.Add("new", matchingtest.Spec("x"))
	for range 10 {
		f.Add("wide", matchingtest.Spec("x"))
	}
	await.True(t, "the delayed task is counted as ready", func() bool { return follow()["0"].Ready == 2 })

	followed, all := follow(), monitor()()
	require.EqualValues(t, 1, followed["59"].Ready)
	require.Zero(t, all["59"].Ready)
	followed["59"] = all["59"]
	require.Equal(t, all, followed)
}

func TestDepth_readsNoEmptyBucketAndNothingWhileIdle(t *testing.T) {
	reg := storage.NewRegistry()
	matching.RegisterFunctions(reg)
	s, r := matchingtest.OpenStorage(t, "", reg, 3000)
	t.Run("an engine adds a task and stops", func(t *testing.T) { matchingtest.NewFixture(t, r, nil).Add("q", matchingtest.Spec("x")) })
	ignore := func(context.Context, []routing.Partition) {}
	var ready int64
	m := depth.New(depth.Options{Router: r, Load: ignore, Reclaim: ignore, Counted: func(found depth.Counts) {
		for c := range found.All() {
			ready += c.Ready
		}
	}})
	// The journal, the search for occupied buckets, the queue and its partition. The last writes are read twice.
	for _, calls := range []uint64{4, 4, 1, 1} {
		before := s.Served()
		require.NoError(t, m.Measure(t.Context()))
		require.LessOrEqual(t, s.Served()-before, calls)
	}
	require.EqualValues(t, 4, ready)
}
