package server

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func createNamespace(t *testing.T, s *Server, name string, quotas *v1.Resources) {
	t.Helper()
	_, err := v1.NewNamespaceServiceClient(connect(t, s)).CreateNamespace(shortly(t), &v1.CreateNamespaceRequest{Namespace: name, Quotas: quotas})
	require.NoError(t, err)
}

func usageOf(t *testing.T, s *Server, name string) *v1.Resources {
	t.Helper()
	d, err := s.core.Namespaces().DescribeNamespace(shortly(t), &v1.DescribeNamespaceRequest{Namespace: name})
	require.NoError(t, err)
	return d.GetUsage()
}

func tasksFor(namespace string, n int) *v1.AddTasksRequest {
	req := &v1.AddTasksRequest{Namespace: namespace, Queue: "q"}
	for range n {
		req.Tasks = append(req.Tasks, &v1.TaskSpec{Id: uuid.NewString(), Kind: "k", Payload: make([]byte, 1000)})
	}
	return req
}

func requireOverQuota(t *testing.T, err error, quota string) {
	t.Helper()
	require.Equal(t, reason.QuotaExceeded, reason.Of(err), "%v", err)
	require.Contains(t, err.Error(), quota+"=")
}

func TestQuotas_onOneNode(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory, c.BucketCount = true, 16 })
	t.Cleanup(func() { require.NoError(t, stop()) })
	tasks := v1.NewTaskServiceClient(connect(t, s))

	t.Run("a merged add takes no room, and a full namespace repeats its answer", func(t *testing.T) {
		createNamespace(t, s, "merged", &v1.Resources{Tasks: new(int64(2))})
		req := tasksFor("merged", 2)
		req.Tasks[0].Unique, req.Tasks[1].Unique = &v1.Unique{Value: "v"}, &v1.Unique{Value: "v"}
		add := func() {
			added, err := tasks.AddTasks(shortly(t), req)
			require.NoError(t, err)
			require.True(t, added.Results[1].Merged)
			require.Equal(t, req.Tasks[0].Id, added.Results[1].Id)
		}
		add()
		await.NoError(t, "there is room", func() error { _, err := tasks.AddTasks(shortly(t), tasksFor("merged", 1)); return err })
		add()
	})

	for name, quotas := range map[string]*v1.Resources{"tasks": {Tasks: new(int64(3))}, "bytes": {Bytes: new(int64(3500))}} {
		t.Run("a namespace full of "+name+" knows repeated adds and gets room from completions", func(t *testing.T) {
			createNamespace(t, s, name, quotas)
			req := tasksFor(name, 4)
			for _, repeated := range []bool{false, true} {
				added, err := tasks.AddTasks(shortly(t), req)
				require.NoError(t, err)
				for _, r := range added.Results[:3] {
					require.Nil(t, r.Error)
					require.Equal(t, repeated, r.AlreadyAdded)
				}
				err = reason.FromItem(added.Results[3].Error)
				requireOverQuota(t, err, name)
				require.Positive(t, reason.RetryAfter(err))
				require.Equal(t, name == "bytes", strings.Contains(err.Error(), "kept results and completed tasks"))
			}
			require.InDelta(t, 3100, usageOf(t, s, name).GetBytes(), 100)
			polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: name, Queue: "q"})
			require.NoError(t, err)
			_, err = tasks.CompleteTasks(shortly(t), &v1.CompleteTasksRequest{Namespace: name, Queue: "q", LeaseTokens: [][]byte{polled.Tasks[0].LeaseToken}})
			require.NoError(t, err)
			await.NoError(t, "there is room", func() error { _, err := tasks.AddTasks(shortly(t), tasksFor(name, 1)); return err })
		})
	}

	t.Run("error texts count as bytes, and are shortened when there is no room", func(t *testing.T) {
		createNamespace(t, s, "errors", &v1.Resources{Bytes: new(int64(3000))})
		_, err := tasks.AddTasks(shortly(t), tasksFor("errors", 1))
		require.NoError(t, err)
		before := usageOf(t, s, "errors").GetBytes()
		polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: "errors", Queue: "q"})
		require.NoError(t, err)
		_, err = tasks.FailTasks(shortly(t), &v1.FailTasksRequest{Namespace: "errors", Queue: "q", Failures: []*v1.FailTasksRequest_Failure{
			{LeaseToken: polled.Tasks[0].LeaseToken, Error: strings.Repeat("€", 900)},
		}})
		require.NoError(t, err)
		require.Equal(t, before+127, usageOf(t, s, "errors").GetBytes(), "whole characters within 128 bytes")
	})

	t.Run("no setting gives a queue more partitions than the quota", func(t *testing.T) {
		queues := v1.NewQueueServiceClient(connect(t, s))
		create := func(name string, c *v1.QueueConfig) error {
			_, err := queues.CreateQueue(shortly(t), &v1.CreateQueueRequest{Namespace: "wide", Queue: name, Config: c})
			return err
		}
		update := func(c *v1.QueueConfig) error {
			_, err := queues.UpdateQueue(shortly(t), &v1.UpdateQueueRequest{Namespace: "wide", Queue: "old", Config: c})
			return err
		}
		require.NoError(t, create("old", &v1.QueueConfig{Partitions: 3}))
		createNamespace(t, s, "wide", &v1.Resources{PartitionsPerQueue: new(int64(2))})
		on := v1.QueueScaling_MODE_ON
		for _, c := range []*v1.QueueConfig{
			{Partitions: 4}, {Scaling: &v1.QueueScaling{Mode: on}}, {Scaling: &v1.QueueScaling{Mode: on, MaxPartitions: 2, FixedPartitions: 4}},
		} {
			requireOverQuota(t, create("new", c), "partitions_per_queue")
			requireOverQuota(t, update(c), "partitions_per_queue")
		}
		require.NoError(t, create("new", &v1.QueueConfig{Partitions: 2}))
		require.NoError(t, update(&v1.QueueConfig{Partitions: 3, MaxAttempts: 1}), "a queue may keep what it has")
		require.EqualValues(t, 3, usageOf(t, s, "wide").GetPartitionsPerQueue())
	})

	t.Run("sticky queues that are created at once keep the quota exactly", func(t *testing.T) {
		createNamespace(t, s, "sticky", &v1.Resources{StickyQueuesPerQueue: new(int64(3))})
		var all sync.WaitGroup
		var refused atomic.Int32
		for i := range 10 {
			all.Go(func() {
				_, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: "sticky", Queue: "q", StickyWorker: fmt.Sprint(i), Wait: durationpb.New(0)})
				if reason.Of(err) == reason.QuotaExceeded {
					refused.Add(1)
				}
			})
		}
		all.Wait()
		require.EqualValues(t, 7, refused.Load())
		require.EqualValues(t, 3, usageOf(t, s, "sticky").GetStickyQueuesPerQueue())
	})

	t.Run("quotas of zero stop new work but not completions", func(t *testing.T) {
		_, err := tasks.AddTasks(shortly(t), tasksFor("zero", 1))
		require.NoError(t, err)
		poll := &v1.PollTasksRequest{Namespace: "zero", Queue: "q"}
		polled, err := tasks.PollTasks(shortly(t), poll)
		require.NoError(t, err)
		none := new(int64)
		createNamespace(t, s, "zero", &v1.Resources{AddsPerSecond: none, PollsPerSecond: none, Connections: none, InFlightAdds: none})
		_, err = tasks.PollTasks(shortly(t), poll)
		requireOverQuota(t, err, "polls_per_second")
		_, err = v1.NewCallServiceClient(connect(t, s)).Call(shortly(t), &v1.CallRequest{Namespace: "zero", Queue: "q", Kind: "k"})
		requireOverQuota(t, err, "adds_per_second")
		done, err := tasks.CompleteTasks(shortly(t), &v1.CompleteTasksRequest{Namespace: "zero", Queue: "q", LeaseTokens: [][]byte{polled.Tasks[0].LeaseToken}})
		require.NoError(t, err)
		require.Nil(t, done.Results[0].Error)
		_, metrics := get(t, s, "/metrics")
		require.Contains(t, metrics, `switchyard_namespace_refused_total{namespace="zero",quota="polls_per_second"} 1`)
	})

	t.Run("queues that are created at once keep the quota exactly", func(t *testing.T) {
		createNamespace(t, s, "queues", &v1.Resources{Queues: new(int64(3))})
		var all sync.WaitGroup
		var refused atomic.Int32
		for i := range 20 {
			all.Go(func() {
				req := tasksFor("queues", 1)
				req.Queue = fmt.Sprint(i)
				if _, err := tasks.AddTasks(shortly(t), req); reason.Of(err) == reason.QuotaExceeded {
					refused.Add(1)
				}
			})
		}
		all.Wait()
		require.EqualValues(t, 17, refused.Load())
		require.EqualValues(t, 3, usageOf(t, s, "queues").GetQueues())
	})

	for name, quotas := range map[string]*v1.Resources{"connections": {Connections: new(int64(1))}, "in_flight_polls": {InFlightPolls: new(int64(1))}} {
		t.Run(name+" return when their client leaves", func(t *testing.T) {
			t.Parallel()
			createNamespace(t, s, name, quotas)
			first := connect(t, s)
			go v1.NewTaskServiceClient(first).PollTasks(context.Background(), &v1.PollTasksRequest{Namespace: name, Queue: "q", Wait: durationpb.New(await.Limit)})
			await.True(t, "the poll waits", func() bool { return usageOf(t, s, name).GetInFlightPolls() == 1 })
			poll := func() *http.Response {
				resp, err := client(t).Post("http://"+s.Addr()+"/v1/namespaces/"+name+"/queues/q/tasks:poll", "application/json", strings.NewReader(`{"wait":"0s"}`))
				require.NoError(t, err)
				resp.Body.Close()
				return resp
			}
			refused := poll()
			require.Equal(t, http.StatusTooManyRequests, refused.StatusCode)
			require.Equal(t, "1", refused.Header.Get("Retry-After"))
			first.Close()
			await.True(t, "there is room", func() bool { return poll().StatusCode == http.StatusOK })
		})
	}

	t.Run("they are managed over HTTP", func(t *testing.T) {
		for _, step := range [][4]string{
			{"POST", "", `{"quotas":{"tasks":1}}`, reason.InvalidNamespace},
			{"POST", "", `{"namespace":"web","quotas":{"tasks":-1}}`, reason.InvalidQuota},
			{"POST", "", `{"namespace":"web","quotas":{"tasks":1,"addsPerSecond":2}}`, `"addsPerSecond":"2"`},
			{"PATCH", "/web", `{"remove":"nothing"}`, reason.InvalidQuota},
			{"PATCH", "/web", `{"quotas":{"queues":0},"remove":"addsPerSecond"}`, `"quotas":{"queues":"0","tasks":"1"}`},
			{"GET", "", "", `"name":"web"`},
			{"DELETE", "/web", "", "{}"},
			{"GET", "/web", "", reason.NamespaceNotFound},
		} {
			_, body := do(t, s, step[0], "/v1/namespaces"+step[1], step[2])
			require.Contains(t, body, step[3], step)
		}
		events, err := v1.NewAccessServiceClient(connect(t, s)).ListAuditEvents(shortly(t), &v1.ListAuditEventsRequest{Last: 1})
		require.NoError(t, err)
		require.Equal(t, "DeleteNamespace", events.Events[0].Method)
	})
}

func TestQuotas_holdFromTheFirstRequestAfterARestart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	onDisk := func(c *Config) { c.DataDir, c.BucketCount = dir, 16 }
	s, stop := startReal(t, onDisk)
	createNamespace(t, s, "n", &v1.Resources{Tasks: new(int64(1))})
	_, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), tasksFor("n", 1))
	require.NoError(t, err)
	require.NoError(t, stop())
	s, stop = startReal(t, onDisk)
	defer func() { require.NoError(t, stop()) }()
	_, err = v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), tasksFor("n", 1))
	requireOverQuota(t, err, "tasks")
}

func TestQuotas_areSharedByAllFrontends(t *testing.T) {
	c := newTestCluster(t)
	a := c.add("a", "s", RoleFrontend, RoleMatching, RoleStorage)
	b := c.add("b", "", RoleFrontend)
	c.bootstrap(a)
	createNamespace(t, a.Server, "n", &v1.Resources{Queues: new(int64(1)), Tasks: new(int64(10))})
	await.True(t, "both know the quotas", func() bool { limit, _ := b.core.Namespaces().QueueQuota("n", quota.Queues); return limit == 1 })
	for _, n := range []*testNode{a, b} {
		tasks := v1.NewTaskServiceClient(connect(t, n.Server))
		await.NoError(t, "tasks are added", func() error { _, err := tasks.AddTasks(shortly(t), tasksFor("n", 7)); return err })
	}
	require.EqualValues(t, 10, usageOf(t, b.Server, "n").GetTasks())
	_, err := v1.NewQueueServiceClient(connect(t, b.Server)).CreateQueue(shortly(t), &v1.CreateQueueRequest{Namespace: "n", Queue: "second"})
	requireOverQuota(t, err, "queues")
}
