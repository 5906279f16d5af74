package matching

import (
	"context"
	"flag"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestMain(m *testing.M) {
	flag.Parse()
	views.RunTwice = flag.Lookup("test.bench").Value.String() == "" // they would be measured twice
	goleak.VerifyTestMain(m)
}

const testBuckets = 16

// newStore opens a real store; in memory when dir is empty.
func newStore(t testing.TB, dir string) *router.Router {
	t.Helper()
	reg := storage.NewRegistry()
	RegisterFunctions(reg)
	return newStoreOf(t, dir, reg)
}

// newStoreOf is newStore with functions of the test's own.
func newStoreOf(t testing.TB, dir string, reg *storage.Registry) *router.Router {
	t.Helper()
	return openStore(t, dir, reg, testBuckets)
}

func openStore(t testing.TB, dir string, reg *storage.Registry, buckets uint32) *router.Router {
	t.Helper()
	_, r := openStorage(t, dir, reg, buckets)
	return r
}

func openStorage(t testing.TB, dir string, reg *storage.Registry, buckets uint32) (*storage.Storage, *router.Router) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), await.Limit)
	defer cancel()
	s, err := storage.Open(ctx, storage.Options{
		Registry: reg, BucketCount: buckets, ReplicaSet: "main",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Dir: dir, Memory: dir == "", Machine: m, BucketCount: buckets})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	require.NoError(t, s.Bootstrap(ctx))
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{s}})
	require.NoError(t, err)
	return s, r
}

// fixture is an engine over a real store.
type fixture struct {
	testing.TB
	*Engine
	// Queues is the client in front of the engine. Unlike the engine's own, it can be replaced while that runs.
	*fanout.Queues
	ctx context.Context
}

func newFixture(t testing.TB, r *router.Router, change func(*Options)) *fixture {
	t.Helper()
	o := Options{Router: r, AutoCreateQueues: true, Partitions: 1}
	if change != nil {
		change(&o)
	}
	e, err := New(o)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	f := &fixture{t, e, e.Queues, ctx}
	t.Cleanup(func() {
		// A long test outlives ctx.
		stop, stopped := context.WithTimeout(context.Background(), time.Minute)
		defer stopped()
		require.NoError(t, e.Stop(stop))
		cancel()
	})
	return f
}

// wallAhead and bothAhead shift the wall clock of an engine, or both of its clocks, by some nanoseconds.
func wallAhead(by *atomic.Int64) func(*background.Node) {
	return func(n *background.Node) { n.Now = func() int64 { return time.Now().UnixNano() + by.Load() } }
}

func bothAhead(by *atomic.Int64) func(*background.Node) {
	return func(n *background.Node) { wallAhead(by)(n); n.Monotonic = n.Now }
}

// newClient replaces the client in front of the engine by one that knows no queue yet.
func (f *fixture) newClient() {
	f.Helper()
	q, err := fanout.New(fanout.Options{Router: f.Router, Peers: f.Peers, Logger: f.Node.Log, AutoCreateQueues: true})
	require.NoError(f, err)
	f.Queues = q
}

func spec(payload string) *v1.TaskSpec {
	return &v1.TaskSpec{Id: uuid.Must(uuid.NewV7()).String(), Kind: "k", Payload: []byte(payload)}
}

func (f *fixture) add(queue string, tasks ...*v1.TaskSpec) []*v1.AddTasksResponse_Result {
	f.Helper()
	resp, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: queue, Tasks: tasks})
	require.NoError(f, err)
	return resp.GetResults()
}

func (f *fixture) poll(queue string, n int, wait, lease time.Duration) []*v1.LeasedTask {
	f.Helper()
	req := &v1.PollTasksRequest{Namespace: "default", Queue: queue, Identity: "test", MaxTasks: int32(n), Wait: durationpb.New(wait)}
	if lease > 0 {
		req.LeaseTime = durationpb.New(lease)
	}
	resp, err := f.PollTasks(f.ctx, req)
	require.NoError(f, err)
	return resp.GetTasks()
}

func (f *fixture) complete(queue string, tasks ...*v1.LeasedTask) []string {
	f.Helper()
	req := &v1.CompleteTasksRequest{Namespace: "default", Queue: queue}
	for _, t := range tasks {
		req.LeaseTokens = append(req.LeaseTokens, t.GetLeaseToken())
	}
	resp, err := f.CompleteTasks(f.ctx, req)
	require.NoError(f, err)
	var reasons []string
	for _, r := range resp.GetResults() {
		reasons = append(reasons, r.GetError().GetReason())
	}
	return reasons
}

func (f *fixture) fail(queue string, x *v1.FailTasksRequest_Failure) *v1.FailTasksResponse_Result {
	f.Helper()
	resp, err := f.FailTasks(f.ctx, &v1.FailTasksRequest{Namespace: "default", Queue: queue, Failures: []*v1.FailTasksRequest_Failure{x}})
	require.NoError(f, err)
	return resp.GetResults()[0]
}

func (f *fixture) get(queue, id string) *v1.Task {
	f.Helper()
	resp, err := f.GetTask(f.ctx, &v1.GetTaskRequest{Namespace: "default", Queue: queue, Id: id})
	require.NoError(f, err)
	return resp.GetTask()
}

func (f *fixture) describe(queue string) *v1.DescribeQueueResponse {
	f.Helper()
	resp, err := f.DescribeQueue(f.ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	return resp
}

// describeIfThere is describe for a queue that may not exist yet.
func (f *fixture) describeIfThere(queue string) *v1.DescribeQueueResponse {
	resp, err := f.DescribeQueue(f.ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: queue})
	if err != nil {
		return &v1.DescribeQueueResponse{Partitions: []*v1.PartitionDescription{{}}}
	}
	return resp
}

// metric returns a counter or gauge of the engine, or 0 if it has no such series. labels are in the order of their names.
func (f *fixture) metric(name string, labels ...string) float64 {
	f.Helper()
	reg := prometheus.NewRegistry()
	reg.MustRegister(f.Collectors...)
	families, err := reg.Gather()
	require.NoError(f, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			var values []string
			for _, l := range m.GetLabel() {
				values = append(values, l.GetValue())
			}
			if family.GetName() == "switchyard_matching_"+name && slices.Equal(values, labels) {
				return m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return 0
}
