package matching_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The matcher alone: the engine with its partitions, goroutines and checks, without a
// network, over a store that answers at once. Of what is written the store keeps only
// what is read again, the tasks of the backlog, and only if it is asked to.

// benchStore is that store, for one partition.
type benchStore struct {
	mu   sync.Mutex
	keep bool
	keys [][]byte
	rows [][]byte
}

func (s *benchStore) write(args []byte) {
	if !s.keep {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var w rows.Write
	if err := w.Decode(slices.Clone(args)); err != nil {
		panic(err)
	}
	for len(w.Ops) > 0 {
		kind, space, key, value, err := w.Next()
		if err != nil {
			panic(err)
		}
		if kind == rows.OpPut && space == rows.SpaceBacklog { // they come in order
			s.keys, s.rows = append(s.keys, key), append(s.rows, value)
		}
	}
}

func (s *benchStore) Get(storage.Space, []byte) ([]byte, bool, error) { return nil, false, nil }

func (s *benchStore) Scan(space storage.Space, from, to []byte, _ bool, fn func(key, value []byte) bool) error {
	if space != rows.SpaceBacklog {
		return nil
	}
	s.mu.Lock()
	keys, rows := s.keys, s.rows
	s.mu.Unlock()
	i, _ := slices.BinarySearchFunc(keys, from, bytes.Compare)
	for ; i < len(keys) && bytes.Compare(keys[i], to) < 0; i++ {
		if !fn(keys[i], rows[i]) {
			break
		}
	}
	return nil
}

// benchQueue is a queue of an engine over such stores. The engine is called as matching
// clients call it, partition by partition.
type benchQueue struct {
	*matchingtest.Fixture
	partitions int
	placement  routing.Placement
	counts     *v1.PartitionCounts
	seq        atomic.Uint64
	ahead      chan struct{} // bounds tasks that were added and are not done, if not nil
}

func newBenchQueue(b testing.TB, n int, keep bool) *benchQueue {
	f := matchingtest.NewFixture(b, matchingtest.NewStore(b, ""), nil)
	stores := map[shard.BucketID]*benchStore{}
	for i := range n {
		stores[f.BucketOf(routing.Root("default", "q").Sibling(int32(i)))] = &benchStore{keep: keep}
	}
	f.Write = func(bucket shard.BucketID, args []byte, done func([]byte, error)) {
		stores[bucket].write(args)
		done(nil, nil)
	}
	f.Read = func(_ context.Context, o *runner.Runner, request partition.Read) (partition.Event, error) {
		return request.Run(stores[f.BucketOf(o.ID())], o.UID())
	}
	f.MakeQueue("q", n)
	for i := range n { // loads the partition
		_, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: int32(i)}, Request: matchingtest.PollRequest("q", 1, 0)})
		require.NoError(b, err)
	}
	root := f.Present(routing.Root("default", "q"))
	return &benchQueue{Fixture: f, partitions: n, counts: root.Counts(), placement: routing.NewPlacement(int32(n), nil, 0)}
}

// add adds tasks to a partition and waits for the answer.
func (q *benchQueue) add(ctx context.Context, partition, n int) {
	req := &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: make([]*v1.TaskSpec, n)}
	for i := range req.Tasks {
		req.Tasks[i] = &v1.TaskSpec{Id: q.newID(time.Now(), partition), Kind: "kind", Payload: benchPayload}
	}
	if _, err := q.PartitionAddTasks(ctx, &v1.PartitionAddTasksRequest{Header: q.header(partition), Request: req}); err != nil {
		panic(err)
	}
}

// header aims a call at a partition, as matching clients do.
func (q *benchQueue) header(partition int) *v1.PartitionHeader {
	return &v1.PartitionHeader{Partition: int32(partition), Counts: q.counts}
}

var benchPayload = make([]byte, 64)

// newID returns an id that starts with the time and whose home is the partition. Clients send a task straight to
// its home; any other id would measure the detour of a client with outdated counts.
func (q *benchQueue) newID(now time.Time, partition int) string {
	var id routing.TaskID
	binary.BigEndian.PutUint64(id[:], uint64(now.UnixNano()))
	for {
		binary.BigEndian.PutUint64(id[8:], q.seq.Add(1))
		if q.placement.Home(id) == int32(partition) {
			return id.String()
		}
	}
}

// work polls a partition, and completes what it gets, until got returns false.
func (q *benchQueue) work(ctx context.Context, partition, n int, got func(*v1.LeasedTask) (more bool)) {
	ctx, stop := context.WithCancel(ctx) // of its own, as every caller's
	defer stop()
	req := &v1.PartitionPollTasksRequest{Header: q.header(partition), Request: matchingtest.PollRequest("q", n, 30*time.Second)}
	for more := true; more; {
		resp, err := q.PartitionPollTasks(ctx, req)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			panic(err)
		}
		tasks := resp.GetResponse().GetTasks()
		if len(tasks) == 0 {
			continue
		}
		end := &v1.CompleteTasksRequest{Namespace: "default", Queue: "q"}
		for _, t := range tasks {
			end.LeaseTokens = append(end.LeaseTokens, t.GetLeaseToken())
		}
		if _, err := q.PartitionCompleteTasks(q.Ctx, &v1.PartitionCompleteTasksRequest{Header: q.header(partition), Request: end}); err != nil {
			panic(err)
		}
		for _, t := range tasks {
			more = got(t) && more
		}
	}
}

// BenchmarkMatcher measures the matcher alone; a task of "sync" is added, polled and
// completed, with 64 pollers that wait and 64 producers that each add one task after
// the other.
func BenchmarkMatcher(b *testing.B) {
	for _, partitions := range []int{1, 4} {
		b.Run(fmt.Sprintf("sync/partitions=%d", partitions), func(b *testing.B) { benchSync(b, partitions) })
	}
	b.Run("add", func(b *testing.B) {
		q := newBenchQueue(b, 1, false)
		b.ResetTimer()
		defer matchingtest.ReportCPU(b)()
		q.addAll(b.N, 64)
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "adds/s")
	})
	b.Run("drain", func(b *testing.B) {
		q := newBenchQueue(b, 1, true)
		for n := b.N; n > 0; n -= 1000 {
			q.add(q.Ctx, 0, min(n, 1000))
		}
		b.ResetTimer()
		defer matchingtest.ReportCPU(b)()
		q.workAll(b.N, 64)
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
	})
	b.Run("latency/rate=5000", func(b *testing.B) { benchLatency(b, 5000) })
}

// addAll adds n tasks, one by one, from several goroutines.
func (q *benchQueue) addAll(n, producers int) {
	var left atomic.Int64
	left.Store(int64(n))
	var wg sync.WaitGroup
	for i := range producers {
		wg.Go(func() {
			ctx, stop := context.WithCancel(q.Ctx) // of its own, as every caller's
			defer stop()
			for left.Add(-1) >= 0 {
				if q.ahead != nil {
					q.ahead <- struct{}{}
				}
				q.add(ctx, i%q.partitions, 1)
			}
		})
	}
	wg.Wait()
}

// workAll processes n tasks.
func (q *benchQueue) workAll(n, pollers int) {
	var left atomic.Int64
	left.Store(int64(n))
	ctx, stop := context.WithCancel(q.Ctx)
	var wg sync.WaitGroup
	for i := range pollers {
		wg.Go(func() {
			q.work(ctx, i%q.partitions, 1, func(*v1.LeasedTask) bool {
				if q.ahead != nil {
					<-q.ahead
				}
				if left.Add(-1) == 0 {
					stop()
				}
				return true
			})
		})
	}
	wg.Wait()
	stop()
}

func benchSync(b *testing.B, partitions int) {
	q := newBenchQueue(b, partitions, false)
	q.ahead = make(chan struct{}, 48) // so that polls wait for tasks
	b.ResetTimer()
	defer matchingtest.ReportCPU(b)()
	var wg sync.WaitGroup
	wg.Go(func() { q.workAll(b.N, 64) })
	q.addAll(b.N, 64)
	wg.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "matches/s")
}

func benchLatency(b *testing.B, rate int) {
	q := newBenchQueue(b, 1, false)
	took := make([]time.Duration, 0, b.N)
	var mu sync.Mutex
	ctx, stop := context.WithCancel(q.Ctx)
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			q.work(ctx, 0, 1, func(t *v1.LeasedTask) bool {
				id, _ := apierr.ParseUUID(t.GetId())
				d := time.Duration(time.Now().UnixNano() - int64(binary.BigEndian.Uint64(id[:8])))
				mu.Lock()
				defer mu.Unlock()
				if took = append(took, d); len(took) == b.N {
					stop()
				}
				return true
			})
		})
	}
	b.ResetTimer()
	begun := time.Now()
	for i := 0; i < b.N; {
		// A tick of the runtime may bring several.
		for due := int(time.Since(begun).Seconds() * float64(rate)); i <= due && i < b.N; i++ {
			go q.add(q.Ctx, 0, 1)
		}
		time.Sleep(50 * time.Microsecond)
	}
	wg.Wait()
	stop()
	b.StopTimer()
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Nanoseconds())/1e3, "p50-us")
	b.ReportMetric(float64(took[len(took)*99/100].Nanoseconds())/1e3, "p99-us")
}
