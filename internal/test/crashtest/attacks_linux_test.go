package crashtest

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

var attacks = flag.Bool("attacks", false, "attack real processes, and measure their memory")

const (
	budgetMiB = 512
	bigTaskID = "01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d09"
)

// victim is a node with one client that behaves well.
type victim struct {
	*node
	tasks v1.TaskServiceClient
}

func newVictim(t *testing.T, env ...string) victim {
	if !*attacks {
		t.Skip("runs with -attacks: make attacks")
	}
	n := newNode(t, t.TempDir())
	n.env = append(env, fmt.Sprint("SWITCHYARD_CONNECTIONS_MEMORY_BYTES=", budgetMiB<<20))
	n.start()
	conn, err := grpc.NewClient(n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return victim{n, v1.NewTaskServiceClient(conn)}
}

func (v victim) add(queue, id string, size int) {
	resp, err := v.tasks.AddTasks(v.t.Context(), &v1.AddTasksRequest{Queue: queue, Tasks: []*v1.TaskSpec{{Id: id, Kind: "k", Payload: make([]byte, size)}}})
	require.NoError(v.t, err)
	require.Nil(v.t, resp.GetResults()[0].GetError())
}

func (v victim) addDead(queue, id string) {
	v.add(queue, id, 1<<20)
	polled, err := v.tasks.PollTasks(v.t.Context(), &v1.PollTasksRequest{Queue: queue})
	require.NoError(v.t, err)
	failure := &v1.FailTasksRequest_Failure{LeaseToken: polled.GetTasks()[0].GetLeaseToken(), NotRetryable: true}
	_, err = v.tasks.FailTasks(v.t.Context(), &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{failure}})
	require.NoError(v.t, err)
}

// p99 adds small tasks until done is closed and 500 more, none of which may fail.
func (v victim) p99(done <-chan struct{}) time.Duration {
	var took []time.Duration
	for left := 500; left > 0; {
		begin := time.Now()
		v.add("others", "", 100)
		took = append(took, time.Since(begin))
		select {
		case <-done:
			left--
		default:
		}
	}
	slices.Sort(took)
	return took[len(took)*99/100].Round(100 * time.Microsecond)
}

// mib returns a field of the process's status.
func (v victim) mib(field string) (n int) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", v.cmd.Process.Pid))
	require.NoError(v.t, err)
	_, rest, _ := strings.Cut(string(status), field+":")
	_, err = fmt.Sscan(rest, &n)
	require.NoError(v.t, err)
	return n >> 10
}

// attack sends data on many connections at once, and returns a channel that is closed when all of it has been sent.
func (v victim) attack(connections int, data []byte) <-chan struct{} {
	var wg sync.WaitGroup
	for range connections {
		c := hostile.Dial(v.t, v.addr)
		wg.Go(func() { _, _ = c.Write(data) })
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	return done
}

// unfinishedHeaders returns the beginning of a request with n different fields, whose values have size bytes.
func unfinishedHeaders(n, size int) []byte {
	data := []byte("GET /healthz HTTP/1.1\r\nHost: localhost\r\n")
	for i := range n {
		data = fmt.Appendf(data, "%x:%s\r\n", i, strings.Repeat("a", size))
	}
	return data
}

func TestAttacks_memoryStaysWithinTheBudget(t *testing.T) {
	const (
		add, get = v1.TaskService_AddTasks_FullMethodName, v1.TaskService_GetTask_FullMethodName
		queue    = "/v1/namespaces/default/queues/q"
		post     = "POST " + queue + "/tasks:add"
	)
	big, _ := proto.Marshal(&v1.GetTaskRequest{Queue: "q", Id: bigTaskID})
	for _, a := range []struct {
		name        string
		connections int
		data        func() []byte
	}{
		{"empty tasks/grpc", 8, func() []byte { return hostile.GRPC(1, add, hostile.EmptyTasks(8<<20-8), 0) }},
		{"empty tasks/link", 8, func() []byte { return hostile.Link(1, add, hostile.EmptyTasks(8<<20-8), 0) }},
		{"empty tasks/http", 8, func() []byte { return hostile.HTTP(post, hostile.EmptyTasksJSON(16<<20/3), 0) }},
		{"unread/grpc", 3, func() []byte { return hostile.GRPC(300, get, big, 0) }},
		{"unread/link", 3, func() []byte { return hostile.Link(300, get, big, 0) }},
		{"unread/http", 100, func() []byte { return bytes.Repeat(hostile.HTTP("GET "+queue+"/dead", nil, 0), 9) }},
		{"slow bodies/grpc", 20, func() []byte { return hostile.GRPC(1, add, make([]byte, 16<<20-1), 1) }},
		{"slow bodies/link", 20, func() []byte { return hostile.Link(1, add, make([]byte, 16<<20-1), 1) }},
		{"slow bodies/http", 20, func() []byte { return hostile.HTTP(post, make([]byte, 16<<20-1), 1) }},
		{"announced bodies/link", 200, func() []byte { return hostile.Link(1, add, make([]byte, 300), 32<<20) }},
		{"silent streams/grpc", 4, func() []byte { return hostile.Streams(30_000, add, nil, false) }},
		{"bad JSON/http", 8, func() []byte {
			return hostile.HTTP(post, []byte(`{"tasks":[{"text":"`+strings.Repeat("a", 16<<20)+`","kind":1}]}`), 0)
		}},
		{"tiny headers/http", 3000, func() []byte { return unfinishedHeaders(8500, 0) }},
		{"large headers/http", 3000, func() []byte { return unfinishedHeaders(98, 320) }},
		{"idle/grpc", 4096, func() []byte { return hostile.GRPC(0, "", nil, 0) }},
		{"idle/link", 4096, func() []byte { return hostile.Link(0, "", nil, 0) }},
		{"idle/silent", 4096, func() []byte { return nil }},
	} {
		t.Run(a.name, func(t *testing.T) {
			v := newVictim(t)
			v.addDead("q", bigTaskID)
			for range 9 {
				v.addDead("q", "")
			}
			calm, before := v.p99(v.attack(0, nil)), v.mib("VmRSS")
			attacked := v.p99(v.attack(a.connections, a.data()))
			peak := 0
			for peak < v.mib("VmHWM") { // until it stops growing
				peak = v.mib("VmHWM")
				v.p99(v.attack(0, nil))
			}
			t.Logf("resident: %d MiB + %d MiB; p99 of others: %v, attacked %v", before, peak-before, calm, attacked)
			require.Less(t, peak-before, budgetMiB*12/10)
			require.NoError(t, v.waitReady(startTimeout))
		})
	}
}

func TestAttacks_manyQueuesTakeLittleMemory(t *testing.T) {
	v := newVictim(t)
	before := v.mib("VmRSS")
	for i := range 2000 {
		v.add(fmt.Sprintf("q%0200d", i), "", 0)
	}
	grown := v.mib("VmHWM") - before
	t.Logf("resident: %d MiB + %d MiB", before, grown)
	require.Less(t, grown, budgetMiB)
}

func TestAttacks_connectionsLeaveDescriptorsForTheStore(t *testing.T) {
	defer func(real string) { program = real }(program)
	script := fmt.Appendf(nil, "#!/bin/sh\nulimit -n 128\nexec %q \"$@\"\n", program)
	program = t.TempDir() + "/limited"
	require.NoError(t, os.WriteFile(program, script, 0o700))
	v := newVictim(t, "SWITCHYARD_STORAGE_MEMTABLE_BYTES=1048576", "SWITCHYARD_STORAGE_SNAPSHOT_LOG_BYTES=8388608")
	v.add("q", "", 0)
	<-v.attack(300, hostile.HTTP("GET /healthz", nil, 0))
	for range 40 {
		v.add("q", "", 1<<20)
	}
}
