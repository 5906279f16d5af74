package server

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

const (
	addMethod = v1.TaskService_AddTasks_FullMethodName
	addPath   = queuePath + "/tasks:add"
)

// memoryMetric returns the metric switchyard_connections_NAME whose only label, if any, has a value.
func memoryMetric(t *testing.T, s *Server, name, label string) float64 {
	families, err := s.registry.(prometheus.Gatherer).Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "switchyard_connections_"+name && (label == "" || m.GetLabel()[0].GetValue() == label) {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return 0
}

func awaitNoMemory(t *testing.T, s *Server) {
	t.Helper()
	await.True(t, "all memory is given back", func() bool {
		return memoryMetric(t, s, "memory_bytes", "transfer") == 0 && memoryMetric(t, s, "memory_bytes", "work") == 0
	})
}

// requireAdds sends an add as it is over every protocol, and expects a reason, or "" for success.
func requireAdds(t *testing.T, s *Server, want string, message, json []byte) {
	t.Helper()
	fast := link.NewClient(link.ClientOptions{Codec: rawCodec{}, MaxMessage: 1 << 20,
		Dial: func(context.Context) (net.Conn, error) { return net.Dial("tcp", s.Addr()) }})
	defer fast.Close()
	for _, conn := range []grpc.ClientConnInterface{connect(t, s), fast, fast} { // a refusal leaves the connection usable
		err := conn.Invoke(shortly(t), addMethod, message, &v1.AddTasksResponse{}, grpc.ForceCodecV2(rawCodec{}))
		require.True(t, reason.Of(err) == want && (err == nil) == (want == ""), "%T: %v", conn, err)
	}
	code, body := do(t, s, http.MethodPost, addPath, string(json))
	require.True(t, strings.Contains(body, want) && (code == http.StatusOK) == (want == ""), body)
}

func TestMemory_itemsAreCountedBeforeDecoding(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	// A decoder would complain about the last byte instead.
	requireAdds(t, s, reason.BatchTooLarge, append(hostile.EmptyTasks(10_001), 0xff), append(hostile.EmptyTasksJSON(10_001), '!'))
	awaitNoMemory(t, s)
}

func TestMemory_strangersAreRefusedBeforeDecoding(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory = true })
	t.Cleanup(func() { require.NoError(t, stop()) })
	addKey(t, s, "", "", access.Admin)
	for _, n := range []int{10, 100_000} {
		junk := bytes.Repeat([]byte{0xff}, n)
		requireAdds(t, s, reason.Unauthenticated, junk, junk)
	}
}

func TestMemory_aFullNodeRefusesLargeRequestsAndServesSmallOnes(t *testing.T) {
	core, entered, free := newTinyCore(), make(chan struct{}, 100), make(chan struct{})
	core.onAdd = func(context.Context) error { entered <- struct{}{}; <-free; return nil }
	s := start(t, core, func(c *Config) { c.Connections.MemoryBytes = 16 << 20 })
	add := func(n int) (message, json []byte) {
		payload := strings.Repeat("A", n)
		message, _ = proto.Marshal(someTask(payload))
		return message, []byte(`{"tasks":[{"kind":"k","payload":"` + payload + `"}]}`)
	}
	message, _ := add(750_000)
	for range 2 {
		hostile.Send(t, s.Addr(), hostile.Link(1, addMethod, message, 0))
		<-entered
	}
	message, json := add(100_000)
	requireAdds(t, s, reason.Overloaded, message, json)
	requireAdds(t, s, reason.BatchEmpty, hostile.EmptyTasks(0), []byte("{}"))
	close(free)
	awaitNoMemory(t, s)
	requireAdds(t, s, "", message, json)
	awaitNoMemory(t, s)
}

// talkativeCore answers every poll and call with 1 MiB.
type talkativeCore struct{ *tinyCore }

func (talkativeCore) PollTasks(context.Context, *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	return &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{Payload: make([]byte, 1<<20)}}}, nil
}

func (talkativeCore) Call(context.Context, *v1.CallRequest) (*v1.CallResponse, error) {
	return &v1.CallResponse{Payload: make([]byte, 1<<20)}, nil
}

func TestMemory_slowClientsLoseTheirConnections(t *testing.T) {
	poll, ofQ := v1.TaskService_PollTasks_FullMethodName, hostile.EmptyTasks(0)
	call, _ := proto.Marshal(&v1.CallRequest{Queue: "q", Kind: "k"}) // Polls would be refused before they exceed a budget.
	for cause, c := range map[string]struct {
		change  func(*Config)
		clients [][]byte
	}{
		"timeout": {func(c *Config) { c.Connections.TransferTimeout = time.Second }, [][]byte{
			hostile.GRPC(1, poll, ofQ, 0),
			hostile.Link(16, poll, ofQ, 0),
			bytes.Repeat(hostile.HTTP("GET /openapi.json", nil, 0), 500),
			hostile.Streams(1, addMethod, nil, false),
			hostile.UnfinishedHeaders(),
			hostile.GRPC(1, addMethod, nil, 1<<20),
			hostile.Link(1, addMethod, make([]byte, 300), 1<<20),
		}},
		"memory": {func(c *Config) { c.Connections.MemoryBytesEach = 8 << 20 }, [][]byte{
			hostile.GRPC(4, v1.CallService_Call_FullMethodName, call, 0),
			hostile.Link(16, v1.CallService_Call_FullMethodName, call, 0),
			hostile.Streams(300, healthpb.Health_Check_FullMethodName, nil, false),
		}},
	} {
		t.Run(cause, func(t *testing.T) {
			s := start(t, talkativeCore{newTinyCore()}, c.change)
			for _, data := range c.clients {
				hostile.Send(t, s.Addr(), data)
			}
			await.True(t, "all are closed", func() bool { return int(memoryMetric(t, s, "slow_closed_total", cause)) == len(c.clients) })
			awaitNoMemory(t, s)
		})
	}
}

func TestMemory_theTimeoutEndsSlowBodiesButNotPolls(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Connections.TransferTimeout = time.Second })
	slow := hostile.Send(t, s.Addr(), hostile.HTTP("POST "+addPath, nil, 1<<20))
	code, body := do(t, s, http.MethodPost, queuePath+"/tasks:poll", `{"wait":"1.5s"}`)
	require.Equal(t, http.StatusOK, code, body)
	_, err := io.ReadAll(slow)
	require.NoError(t, err)
}

func TestMemory_requestsCountBeforeTheyArrive(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for _, data := range [][]byte{hostile.GRPC(1, addMethod, nil, 2<<20), hostile.Link(1, addMethod, make([]byte, 300), 2<<20), hostile.HTTP("POST "+addPath, nil, 2<<20)} {
		c := hostile.Send(t, s.Addr(), data)
		await.True(t, "the request counts", func() bool { return memoryMetric(t, s, "memory_bytes", "transfer") >= 2<<20 })
		c.Close()
		awaitNoMemory(t, s)
	}
}

func TestMemory_cancelledCallsLeaveNothingBehind(t *testing.T) {
	s := start(t, sinkCore{newTinyCore()}, nil)
	tasks := v1.NewTaskServiceClient(connect(t, s))
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 100 {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Duration(i)*10*time.Microsecond, cancel)
				_, _ = tasks.AddTasks(ctx, someTask(""))
			}
		})
	}
	wg.Wait()
	awaitNoMemory(t, s)
	require.Zero(t, memoryMetric(t, s, "slow_closed_total", "timeout"))
}

func TestMemory_healthChecksAreLimited(t *testing.T) {
	conn := connect(t, start(t, newTinyCore(), nil))
	health := healthpb.NewHealthClient(conn)
	watch := func(service string) error {
		stream, err := health.Watch(shortly(t), &healthpb.HealthCheckRequest{Service: service})
		require.NoError(t, err)
		_, err = stream.Recv()
		return err
	}
	require.Equal(t, reason.RequestTooLarge, reason.Of(watch(strings.Repeat("x", gateway.HealthBytes))))
	for range gateway.MaxUnauthenticatedWatches {
		require.NoError(t, watch(""))
	}
	require.Equal(t, reason.Overloaded, reason.Of(watch("")))
	_, err := v1.NewTaskServiceClient(conn).AddTasks(shortly(t), someTask(""))
	require.NoError(t, err)
	for range gateway.MaxStreamingCalls - gateway.MaxUnauthenticatedWatches {
		require.NoError(t, watch(""))
	}
	require.Equal(t, reason.Overloaded, reason.Of(watch("")))
}

func TestHTTP_bodiesOfUnknownLengthAreReadUpToTheLimit(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Limits.PayloadBytes, c.Limits.RequestBytes = 1000, 2000 })
	for spaces, want := range map[int]int{50_000: http.StatusOK, 70_000: http.StatusRequestEntityTooLarge} {
		body := bufio.NewReader(strings.NewReader(`{"tasks":[` + strings.Repeat(" ", spaces) + `{"kind":"k"}]}`))
		resp, err := client(t).Post("http://"+s.Addr()+addPath, "application/json", body)
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, want, resp.StatusCode)
	}
	awaitNoMemory(t, s)
}

func TestPort_malformedInputLeavesNothingBehind(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	all := append([]string{"\x16\x03\x01\x02\x00", "PRI", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff", "SWYLINK/9\r\n"}, httpSeeds()...)
	for _, body := range grpcSeeds {
		all = append(all, string(hostile.Streams(1, addMethod, []byte(body), true)))
	}
	for _, data := range all {
		c := hostile.Send(t, s.Addr(), []byte(data))
		_ = c.CloseWrite()
		_, _ = io.Copy(io.Discard, c)
	}
	awaitNoMemory(t, s)
	requireAdds(t, s, reason.BatchEmpty, hostile.EmptyTasks(0), []byte("{}"))
}

func TestAdmin_getsThroughWhenClientsHaveUsedUpMemoryAndCalls(t *testing.T) {
	core, free := newTinyCore(), make(chan struct{})
	defer close(free)
	core.onAdd = func(ctx context.Context) error {
		if !gateway.OriginOf(ctx).Listener.Admin {
			<-free
		}
		return nil
	}
	s := start(t, core, func(c *Config) {
		c.Admin.Shared, c.Connections.MemoryBytes, c.Limits.InFlightRequests = false, 16<<20, 2
	})
	large := someTask(strings.Repeat("A", 750_000))
	message, _ := proto.Marshal(large)
	for n := range int64(2) {
		hostile.Send(t, s.Addr(), hostile.Link(1, addMethod, message, 0))
		await.True(t, "the add is in progress", func() bool { return s.frontend.InFlight() > n })
	}
	for _, add := range []*v1.AddTasksRequest{someTask(""), large} {
		_, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), add)
		require.Equal(t, reason.Overloaded, reason.Of(err))
		_, err = v1.NewTaskServiceClient(connectTo(t, s.AdminAddr())).AddTasks(shortly(t), add)
		require.NoError(t, err)
	}
}

func TestPort_clientsThatKeepBeingRefusedArePaused(t *testing.T) {
	for name, data := range map[string][]byte{
		"invalid/grpc": hostile.GRPC(10, addMethod, nil, 0),
		"invalid/link": hostile.Link(10, addMethod, nil, 0),
		"invalid/http": bytes.Repeat(hostile.HTTP("POST "+addPath, nil, 0), 10),
		"openapi":      hostile.HTTP("GET /openapi.json", nil, 0),
		"pings/link":   hostile.LinkFrames(10, hostile.LinkPing, nil),
		"cancels/link": hostile.LinkFrames(10, hostile.LinkCancel, nil),
		"unknown/grpc": hostile.GRPC(10, "/no/method", nil, 0),
		"unknown/link": hostile.Link(10, "/no/method", nil, 0),
		"unknown/http": bytes.Repeat(hostile.HTTP("GET /nothing", nil, 0), 10),
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, newTinyCore(), func(c *Config) { c.Admin.Shared, c.Connections.RefusalsPerSecond = false, 1 })
			await.True(t, "a connection is paused", func() bool {
				hostile.Send(t, s.Addr(), data)
				return memoryMetric(t, s, "paused_seconds_total", "") > 0
			})
		})
	}
}
