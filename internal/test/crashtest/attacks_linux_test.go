package crashtest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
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
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var attacks = flag.Bool("attacks", false, "attack real processes, and measure their memory")

const (
	budgetMiB  = 512
	calmTime   = 2 * time.Second
	attackTime = 6 * time.Second // longer than the node pauses a client
	bigTaskID  = "01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d09"
)

// victim is a node with one client that behaves well.
type victim struct {
	*node
	tasks  v1.TaskServiceClient
	queues v1.QueueServiceClient
	admin  string
}

func newVictim(t *testing.T, env ...string) victim { return newVictimUnder(t, nil, env...) }

func newVictimUnder(t *testing.T, under []string, env ...string) victim {
	if !*attacks {
		tier.LeaveTo(t, "attacks")
	}
	n := newNode(t, t.TempDir())
	admin := ports.Address(t)
	n.Env = append(env, "SWITCHYARD_ADMIN_LISTEN="+admin, fmt.Sprint("SWITCHYARD_CONNECTIONS_MEMORY_BYTES=", budgetMiB<<20))
	n.Under = under
	n.start()
	conn, err := grpc.NewClient(n.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return victim{n, v1.NewTaskServiceClient(conn), v1.NewQueueServiceClient(conn), admin}
}

func (v victim) add(queue, id string, size int) {
	v.addTask(queue, &v1.TaskSpec{Id: id, Kind: "k", Payload: make([]byte, size)})
}

func (v victim) addTask(queue string, task *v1.TaskSpec) {
	resp, err := v.tasks.AddTasks(v.t.Context(), &v1.AddTasksRequest{Queue: queue, Tasks: []*v1.TaskSpec{task}})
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

// latency adds small tasks one after the other, at most 500 a second. None may fail.
func (v victim) latency(d time.Duration) (p99, slowest time.Duration) {
	var took []time.Duration
	for tick, end := time.Tick(2*time.Millisecond), time.Now().Add(d); time.Now().Before(end); <-tick {
		begin := time.Now()
		v.add("others", "", 100)
		took = append(took, time.Since(begin).Round(100*time.Microsecond))
	}
	slices.Sort(took)
	return took[len(took)*99/100], took[len(took)-1]
}

// operate lists the queues on a new connection to the admin address, and returns how long that took.
func (v victim) operate() time.Duration {
	begin := time.Now()
	conn, err := grpc.NewClient(v.admin, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(v.t, err)
	defer conn.Close()
	_, err = v1.NewQueueServiceClient(conn).ListQueues(v.t.Context(), &v1.ListQueuesRequest{})
	require.NoError(v.t, err)
	return time.Since(begin).Round(time.Millisecond)
}

// mib returns a field of the process's status.
func (v victim) mib(field string) (n int) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", v.Pid()))
	require.NoError(v.t, err)
	_, rest, _ := strings.Cut(string(status), field+":")
	_, err = fmt.Sscan(rest, &n)
	require.NoError(v.t, err)
	return n >> 10
}

// manner is what an attacker does with a connection besides sending.
type manner int

const (
	hold   manner = iota // It never reads, and keeps the connection.
	repeat               // It never reads, and starts again a second after it has sent everything.
	flood                // It repeats too, but reads the responses.
)

// attack sends data on many connections until the test ends.
func (v victim) attack(connections int, m manner, data []byte) {
	ctx := v.t.Context()
	var wg sync.WaitGroup
	v.t.Cleanup(wg.Wait)
	var dialing sync.Mutex // Thousands at once would overflow the kernel's backlog, and never reach the node.
	send := func() {
		dialing.Lock()
		c, err := new(net.Dialer).DialContext(ctx, "tcp", v.Addr)
		dialing.Unlock()
		if err != nil {
			if ctx.Err() == nil {
				v.t.Error(err)
			}
			return
		}
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Close() })()
		if m == flood {
			wg.Go(func() { _, _ = io.Copy(io.Discard, c) })
		} else {
			_ = c.(*net.TCPConn).SetReadBuffer(16 << 10)
		}
		_, _ = c.Write(data)
		var again <-chan time.Time
		if m != hold {
			again = time.After(time.Second)
		}
		select {
		case <-again:
		case <-ctx.Done():
		}
	}
	for range connections {
		wg.Go(func() {
			for ctx.Err() == nil && !v.t.Failed() {
				send()
			}
		})
	}
}

// withstand measures an attack, and fails if memory grows beyond the budget. The attack goes on during the checks.
func (v victim) withstand(connections int, m manner, data []byte, checks ...func()) {
	calm, _ := v.latency(calmTime)
	before := v.mib("VmRSS")
	v.attack(connections, m, data)
	attacked, slowest := v.latency(attackTime)
	for _, check := range checks {
		check()
	}
	operator, grown := v.operate(), v.mib("VmHWM")-before
	v.t.Logf("resident: %d MiB + %d MiB; p99 of others: %v, attacked %v (%.1fx, slowest %v); operator: %v",
		before, grown, calm, attacked, float64(attacked)/float64(calm), slowest, operator)
	require.Less(v.t, grown, budgetMiB*12/10)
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
		add, get     = v1.TaskService_AddTasks_FullMethodName, v1.TaskService_GetTask_FullMethodName
		check, watch = "/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch"
		queue        = "/v1/namespaces/default/queues/q"
		post         = "POST " + queue + "/tasks:add"
	)
	// With threads to spare, the measuring client does not queue behind the attacker's goroutines.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	big, _ := proto.Marshal(&v1.GetTaskRequest{Queue: "q", Id: bigTaskID})
	for _, a := range []struct {
		name        string
		connections int
		manner      manner
		data        func() []byte
	}{
		{"empty tasks/grpc", 8, repeat, func() []byte { return hostile.GRPC(1, add, hostile.EmptyTasks(8<<20-8), 0) }},
		{"empty tasks/link", 8, repeat, func() []byte { return hostile.Link(1, add, hostile.EmptyTasks(8<<20-8), 0) }},
		{"empty tasks/http", 8, repeat, func() []byte { return hostile.HTTP(post, hostile.EmptyTasksJSON(16<<20/3), 0) }},
		{"unread/grpc", 3, repeat, func() []byte { return hostile.GRPC(300, get, big, 0) }},
		{"unread/link", 3, repeat, func() []byte { return hostile.Link(300, get, big, 0) }},
		{"unread/http", 100, repeat, func() []byte { return bytes.Repeat(hostile.HTTP("GET "+queue+"/dead", nil, 0), 9) }},
		{"slow bodies/grpc", 20, repeat, func() []byte { return hostile.GRPC(1, add, make([]byte, 16<<20-1), 1) }},
		{"slow bodies/link", 20, repeat, func() []byte { return hostile.Link(1, add, make([]byte, 16<<20-1), 1) }},
		{"slow bodies/http", 20, repeat, func() []byte { return hostile.HTTP(post, make([]byte, 16<<20-1), 1) }},
		{"announced bodies/link", 200, hold, func() []byte { return hostile.Link(1, add, make([]byte, 300), 32<<20) }},
		{"silent streams/grpc", 4, repeat, func() []byte { return hostile.Streams(30_000, add, nil, false) }},
		{"bad JSON/http", 8, repeat, func() []byte {
			return hostile.HTTP(post, []byte(`{"tasks":[{"text":"`+strings.Repeat("a", 16<<20)+`","kind":1}]}`), 0)
		}},
		{"refusals/grpc", 4, flood, func() []byte { return hostile.GRPC(100_000, add, nil, 0) }},
		{"refusals/link", 4, flood, func() []byte { return hostile.Link(100_000, add, nil, 0) }},
		{"refusals/http", 4, flood, func() []byte { return bytes.Repeat(hostile.HTTP(post, nil, 0), 100_000) }},
		{"operators' calls/grpc", 4, flood, func() []byte { return hostile.GRPC(100_000, v1.ClusterService_CallFunction_FullMethodName, nil, 0) }},
		{"malformed/link", 4, flood, func() []byte { return hostile.Link(1000, add, bytes.Repeat([]byte{0x0b}, 20_000), 0) }},
		{"many queues/http", 4, flood, func() (data []byte) {
			for i := range 2000 {
				data = append(data, hostile.HTTP(fmt.Sprintf("POST %s%0200d/tasks:add", queue, i), []byte(`{"tasks":[{"kind":"k"}]}`), 0)...)
			}
			return data
		}},
		{"tiny headers/http", 3000, hold, func() []byte { return unfinishedHeaders(8500, 0) }},
		{"large headers/http", 3000, hold, func() []byte { return unfinishedHeaders(98, 320) }},
		{"unfinished headers/grpc", 9000, hold, hostile.UnfinishedHeaders},
		{"health watches/grpc", 300, hold, func() []byte { return hostile.GRPC(1000, watch, nil, 0) }},
		{"open calls/tiny headers", 3000, hold, func() []byte { return hostile.Streams(100, check, nil, false, hostile.Fields(600, 0)...) }},
		{"open calls/silent checks", 3000, hold, func() []byte { return hostile.Streams(100, check, nil, false, hostile.Fields(90, 200)...) }},
		{"open calls/unread checks", 3000, hold, func() []byte { return hostile.GRPC(300, check, nil, 0) }},
		{"open calls/watches", 3000, hold, func() []byte { return hostile.GRPC(2, watch, nil, 0, hostile.Fields(90, 200)...) }},
		{"open calls/polls", 190, hold, func() []byte {
			return hostile.GRPC(100, v1.TaskService_PollTasks_FullMethodName, hostile.EmptyTasks(0), 0, hostile.Fields(90, 200)...)
		}},
		{"chatter/pings", 100, flood, func() []byte { return hostile.LinkFrames(1_000_000, hostile.LinkPing, nil) }},
		{"chatter/cancels", 100, flood, func() []byte { return hostile.LinkFrames(1_000_000, hostile.LinkCancel, nil) }},
		{"chatter/unknown methods", 1000, flood, func() []byte { return hostile.Link(5000, "", nil, 0) }},
		{"chatter/openapi", 100, flood, func() []byte { return bytes.Repeat(hostile.HTTP("GET /openapi.json", nil, 0), 1000) }},
		{"idle/grpc", 4096, hold, func() []byte { return hostile.GRPC(0, "", nil, 0) }},
		{"idle/link", 4096, hold, func() []byte { return hostile.Link(0, "", nil, 0) }},
		{"idle/silent", 4096, hold, func() []byte { return nil }},
	} {
		t.Run(a.name, func(t *testing.T) {
			v := newVictim(t)
			v.addDead("q", bigTaskID)
			for range 9 {
				v.addDead("q", "")
			}
			v.withstand(a.connections, a.manner, a.data())
		})
	}
}

func TestAttacks_unreadPollsStayWithinTheBudget(t *testing.T) {
	const method = v1.TaskService_PollTasks_FullMethodName
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	poll, _ := proto.Marshal(&v1.PollTasksRequest{Queue: "q", MaxTasks: 1000})
	overHTTP := hostile.HTTP("POST /v1/namespaces/default/queues/q/tasks:poll", []byte(`{"maxTasks":1000}`), 0)
	for name, a := range map[string]struct {
		letter byte
		data   []byte
	}{
		"grpc":              {'a', hostile.GRPC(1, method, poll, 0)},
		"link":              {'a', hostile.Link(1, method, poll, 0)},
		"http":              {'a', overHTTP},
		"http with escapes": {1, overHTTP},
	} {
		t.Run(name, func(t *testing.T) {
			// This backlog would fill the store's default memtables and cache, which are not part of the budget.
			v := newVictim(t, "SWITCHYARD_STORAGE_MEMTABLE_BYTES=8388608", "SWITCHYARD_STORAGE_BLOCK_CACHE_BYTES=8388608")
			task := &v1.TaskSpec{Kind: "k", Payload: bytes.Repeat([]byte{a.letter}, 1<<20), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()}
			for range 200 {
				v.addTask("q", task)
			}
			v.withstand(1500, hold, a.data, v.othersGetTasks)
		})
	}
}

// othersGetTasks checks that another owner gets large tasks without any error: in its own namespace, and from the attacked queue.
func (v victim) othersGetTasks() {
	conn, err := grpc.NewClient(v.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return elsewhere.DialContext(ctx, "tcp", addr)
		}))
	require.NoError(v.t, err)
	defer conn.Close()
	// In the attacked queue, a worker may have to outlast the attacker's polls and leases.
	ctx, cancel := context.WithTimeout(v.t.Context(), 2*time.Minute+await.Limit)
	defer cancel()
	tasks := v1.NewTaskServiceClient(conn)
	for _, namespace := range []string{"tenant", "default"} {
		begin := time.Now()
		_, err := tasks.AddTasks(ctx, &v1.AddTasksRequest{Namespace: namespace, Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k", Payload: make([]byte, 1<<20)}}})
		require.NoError(v.t, err)
		var polled *v1.PollTasksResponse
		for len(polled.GetTasks()) == 0 {
			polled, err = tasks.PollTasks(ctx, &v1.PollTasksRequest{Namespace: namespace, Queue: "q", Identity: "honest", MaxTasks: 1})
			require.NoError(v.t, err)
		}
		v.t.Logf("a worker in the namespace %s got a task after %v", namespace, time.Since(begin).Round(time.Millisecond))
	}
}

func TestAttacks_unknownFieldsAreNotKept(t *testing.T) {
	v := newVictim(t)
	before, config := v.mib("VmRSS"), &v1.QueueConfig{}
	config.ProtoReflect().SetUnknown(hostile.UnknownField(15 << 20))
	for i := range 40 {
		_, err := v.queues.CreateQueue(t.Context(), &v1.CreateQueueRequest{Queue: fmt.Sprint("q", i), Config: config})
		require.NoError(t, err)
	}
	grown := v.mib("VmHWM") - before
	t.Logf("resident: %d MiB + %d MiB", before, grown)
	require.Less(t, grown, budgetMiB)
}

func TestAttacks_connectionsLeaveDescriptorsForTheStore(t *testing.T) {
	v := newVictimUnder(t, withDescriptors(128), "SWITCHYARD_STORAGE_MEMTABLE_BYTES=1048576", "SWITCHYARD_STORAGE_SNAPSHOT_LOG_BYTES=8388608")
	v.add("q", "", 0)
	for range 300 {
		hostile.Send(t, v.Addr, hostile.HTTP("GET /healthz", nil, 0))
	}
	for range 40 {
		v.add("q", "", 1<<20)
	}
}

// elsewhere dials from another address, which makes it another owner on a node without credentials.
var elsewhere = &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}

func (v victim) sendFromElsewhere(data []byte) net.Conn {
	c, err := elsewhere.Dial("tcp", v.Addr)
	require.NoError(v.t, err)
	v.t.Cleanup(func() { c.Close() })
	require.NoError(v.t, c.SetDeadline(time.Now().Add(await.Limit)))
	_, err = c.Write(data)
	require.NoError(v.t, err)
	return c
}

func TestAttacks_oneOwnerCannotCrowdOthersOut(t *testing.T) {
	for name, a := range map[string]struct{ connections, announced int }{"connections": {300, 9}, "memory": {100, 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			v := newVictim(t, "SWITCHYARD_CONNECTIONS_MAX=200")
			// The node answers this header when it begins to read the body, or refuses it.
			request := bytes.Replace(hostile.HTTP("POST /v1/namespaces/default/queues/q/tasks:add", nil, a.announced),
				[]byte("Host:"), []byte("Expect: 100-continue\r\nHost:"), 1)
			for range a.connections {
				_, _ = v.sendFromElsewhere(request).Read(make([]byte, 1))
			}
			v.add("others", "", 1<<20)
		})
	}
}
