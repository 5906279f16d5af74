package keys_test

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var (
	keyLoad = flag.Int("key-load", 300, "tasks in each load of TestKeys_underLoad")
	keyPoll = flag.Int("key-poll", 1, "tasks that each of its polls asks for")
)

func TestHeldTasks_areShownCountedAndPurged(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.CreateWith("q", &v1.QueueConfig{KeyOverrides: []*v1.KeyOverride{{Key: "a", Concurrency: proto.Int32(0)}}})
	added := f.Add("q", matchingtest.TasksOfKeys("a", "a")...)
	require.Equal(t, v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY, f.Get("q", added[0].Id).HeldBy)
	require.EqualValues(t, 2, f.Describe("q").Counts.Held)
	_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
	require.Error(t, err)
	_, err = f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, holders(f, "a"))
}

// Whoever scales workers by the backlog would otherwise never start one.
func TestRaisedKeyLimit_releasesTasksThatNobodyPollsFor(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.CreateWith("q", &v1.QueueConfig{KeyConcurrency: proto.Int32(0)})
	f.Add("q", matchingtest.TasksOfKeys("a", "a")...)
	f.UnloadAll("q", 1)
	f.Update("q", &v1.QueueConfig{KeyConcurrency: proto.Int32(1)}, "key_concurrency")
	require.True(t, f.IsLoaded("q", 0))
	require.EqualValues(t, 1, f.Describe("q").Counts.Ready)
}

func TestSequence_growsWhenAKeyChangesItsHome(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.CreateWith("q", &v1.QueueConfig{Partitions: 4, Ordered: true})
	key := matchingtest.Wanderers(1)[0]
	var numbers []uint64
	for _, partitions := range []int32{16, 2, 4} {
		tasks := matchingtest.TasksOfKeys(key, key)
		first := f.Add("q", tasks[0])[0]
		f.Update("q", &v1.QueueConfig{Partitions: partitions}, "partitions")
		added := f.Add("q", tasks...)
		require.Equal(t, first.Sequence, added[0].Sequence, "a repeated add")
		req := matchingtest.PollRequest("q", 9, await.Limit)
		req.MaxTasksPerKey = 2
		resp, err := f.PollTasks(f.Ctx, req)
		require.NoError(t, err)
		require.Len(t, resp.Tasks, 2)
		for i, task := range resp.Tasks {
			require.Equal(t, added[i].Sequence, task.Sequence)
			numbers = append(numbers, task.Sequence)
		}
		f.Complete("q", resp.Tasks...)
	}
	require.IsIncreasing(t, numbers)
}

func TestRepair_getsADamagedKeyGoingAgain(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog)
	for _, ordered := range []bool{false, true} {
		for space, left := range map[storage.Space]int{rows.SpaceKeys: 3, rows.SpaceLines: 3, rows.SpaceHeld: 2, rows.SpaceBacklog: 2} {
			queue := fmt.Sprintf("q-%v-%d", ordered, space)
			f.CreateWith(queue, &v1.QueueConfig{Ordered: ordered, SkipDead: ordered, KeyConcurrency: proto.Int32(1)})
			f.Add(queue, matchingtest.TasksOfKeys("a", "a", "a")...)
			require.Empty(t, f.Repair(queue, false).Findings)
			p := &matchingtest.RepairFixture{Fixture: f, ID: routing.Root("default", queue), Rows: map[storage.Space][]rows.Change{}}
			p.Hold(func() {
				p.Put(space, p.Rows[space][0].Key, []byte("junk"))
				p.Damage()
			})
			require.NotEmpty(t, f.Repair(queue, true).Findings, queue)
			require.Empty(t, f.Repair(queue, false).Findings, queue)
			for range left {
				require.Equal(t, []string{""}, f.Complete(queue, f.Poll(queue, 9, await.Limit, time.Hour)...), queue)
			}
		}
	}
}

// TestKeys_underLoad adds all tasks, and then has 64 workers complete them. With -v it reports the processor time.
func TestKeys_underLoad(t *testing.T) {
	tasks := *keyLoad
	if tier.Long() {
		tasks = 1_000_000
	}
	measured := tasks > 10_000
	if measured {
		views.RunTwice = false
		defer func() { views.RunTwice = true }()
	}
	for _, l := range []*keyedLoad{
		{name: "plain", config: &v1.QueueConfig{}},
		{name: "limit", config: &v1.QueueConfig{KeyConcurrency: proto.Int32(1)}, keys: tasks / 10},
		{name: "groups", config: &v1.QueueConfig{Ordered: true, MaxAttempts: 1000}, keys: tasks / 10},
		{name: "one key", config: &v1.QueueConfig{KeyConcurrency: proto.Int32(32)}, keys: 1},
	} {
		t.Run(l.name, func(t *testing.T) {
			dir, limit := "", await.Limit
			if measured {
				dir, limit = t.TempDir(), time.Hour
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			l.Fixture = matchingtest.NewFixture(t, matchingtest.NewStore(t, dir), nil)
			l.Ctx = ctx
			before := matchingtest.CPUTime(t)
			l.run(tasks)
			t.Logf("%v of processor time a task", (matchingtest.CPUTime(t)-before)/time.Duration(tasks))
		})
	}
}

type keyedLoad struct {
	*matchingtest.Fixture
	name   string
	config *v1.QueueConfig
	keys   int

	mu            sync.Mutex
	running, done []int // by key
	left          int
}

func (l *keyedLoad) run(tasks int) {
	l.CreateWith("q", l.config)
	l.running, l.done, l.left = make([]int, l.keys), make([]int, l.keys), tasks
	var batch []*v1.TaskSpec
	for i := range tasks {
		s := matchingtest.Spec(fmt.Sprintf("%0100d", i))
		if l.keys > 0 {
			s.Key = fmt.Sprint("customer-", i%l.keys)
		}
		if batch = append(batch, s); len(batch) == 100 || i == tasks-1 {
			l.Add("q", batch...)
			batch = nil
		}
	}
	g, ctx := errgroup.WithContext(l.Ctx)
	polls, finish := context.WithCancel(ctx)
	defer finish()
	for worker := range 64 {
		g.Go(func() error { return l.work(polls, worker, finish) })
	}
	require.NoError(l, g.Wait())
	require.Zero(l, l.left)
}

func (l *keyedLoad) work(polls context.Context, worker int, finish func()) error {
	for turn := worker; ; turn++ {
		req := matchingtest.PollRequest("q", *keyPoll, time.Second)
		req.Identity, req.LeaseTime = strconv.Itoa(worker), durationpb.New(time.Hour)
		// A worker that crashes lets a short lease expire. No other lease does, however slow the machine is.
		crashes := l.config.Ordered && turn%100 == 3
		if crashes {
			req.LeaseTime = durationpb.New(10 * time.Millisecond)
		}
		resp, err := l.PollTasks(polls, req)
		if polls.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		if crashes || len(resp.Tasks) == 0 {
			continue
		}
		l.note(resp.Tasks, 1)
		runtime.Gosched() // lets other workers show what they have
		last := l.note(resp.Tasks, -1)
		if l.Complete("q", resp.Tasks...); last {
			finish()
		}
	}
}

// note records that tasks begin (1) or end (-1), and reports whether all have ended.
func (l *keyedLoad) note(tasks []*v1.LeasedTask, change int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, task := range tasks {
		if change < 0 {
			l.left--
		}
		if l.keys == 0 {
			continue
		}
		i, _ := strconv.Atoi(string(task.Payload))
		key, limit := i%l.keys, int(max(l.config.GetKeyConcurrency(), 1))
		l.running[key] += change
		if l.running[key] > limit || limit == 1 && l.done[key] != i/l.keys {
			assert.Failf(l, "limit or order broken", "task %d: its key has %d running and %d done", i, l.running[key], l.done[key])
		}
		if change < 0 {
			l.done[key]++
		}
	}
	return l.left == 0
}
