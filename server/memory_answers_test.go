package server

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

// answeringCore gives large answers, and counts what is handed back.
type answeringCore struct {
	*tinyCore
	before func(context.Context)
	back   atomic.Int32
}

func (c *answeringCore) payload(ctx context.Context) []byte {
	c.before(ctx)
	return make([]byte, budget.Small+1)
}

func (c *answeringCore) PollTasks(ctx context.Context, _ *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	return &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{Payload: c.payload(ctx)}}}, nil
}

func (c *answeringCore) PollCalls(ctx context.Context, _ *v1.PollCallsRequest) (*v1.PollCallsResponse, error) {
	return &v1.PollCallsResponse{Calls: []*v1.WaitingCall{{Payload: c.payload(ctx)}}}, nil
}

func (c *answeringCore) Call(ctx context.Context, _ *v1.CallRequest) (*v1.CallResponse, error) {
	return &v1.CallResponse{Payload: c.payload(ctx)}, nil
}

func (c *answeringCore) ReleaseTasks(_ context.Context, req *v1.ReleaseTasksRequest) (*v1.ReleaseTasksResponse, error) {
	c.back.Add(int32(len(req.GetLeaseTokens())))
	return &v1.ReleaseTasksResponse{}, nil
}

func (c *answeringCore) AnswerCalls(_ context.Context, req *v1.AnswerCallsRequest) (*v1.AnswerCallsResponse, error) {
	c.back.Add(int32(len(req.GetAnswers())))
	return &v1.AnswerCallsResponse{}, nil
}

func TestMemory_pollsWithoutRoomForTheirAnswersAreUndone(t *testing.T) {
	const share = 4 << 20
	core := &answeringCore{tinyCore: newTinyCore(), before: func(ctx context.Context) {
		// The first call of a connection fills what large messages may use.
		for range 2 {
			_, _ = gateway.OriginOf(ctx).Account.Respond(share/8*3 - budget.Small/2)
		}
	}}
	s := start(t, core, func(c *Config) { c.Connections.MemoryBytesEach = 4 * share })
	fast := link.NewClient(link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 1 << 20,
		Dial: func(context.Context) (net.Conn, error) { return net.Dial("tcp", s.Addr()) }})
	defer fast.Close()
	for _, conn := range []grpc.ClientConnInterface{connect(t, s), fast} {
		_, err := v1.NewTaskServiceClient(conn).PollTasks(shortly(t), &v1.PollTasksRequest{Queue: "q"})
		require.Equal(t, reason.Overloaded, reason.Of(err))
		calls := v1.NewCallServiceClient(conn)
		_, err = calls.PollCalls(shortly(t), &v1.PollCallsRequest{Queue: "q"})
		require.Equal(t, reason.Overloaded, reason.Of(err))
		resp, err := calls.Call(shortly(t), &v1.CallRequest{Queue: "q", Kind: "k"})
		require.NoError(t, err, "a call that has been served is not refused")
		require.Len(t, resp.GetPayload(), budget.Small+1)
	}
	for _, path := range []string{"/tasks:poll", "/calls:poll"} {
		code, _ := do(t, s, http.MethodPost, queuePath+path, "{}")
		require.Equal(t, http.StatusTooManyRequests, code)
	}
	require.EqualValues(t, 6, core.back.Load())
}

func TestHTTP_onlyAnswersThatCannotBeWrittenAreUndone(t *testing.T) {
	var broken atomic.Bool
	core := &answeringCore{tinyCore: newTinyCore(), before: func(ctx context.Context) {
		if broken.Load() {
			_ = gateway.OriginOf(ctx).Conn.SetWriteDeadline(time.Unix(1, 0))
		}
	}}
	s := start(t, core, nil)
	_, body := do(t, s, http.MethodPost, queuePath+"/tasks:poll", "{}")
	require.Greater(t, len(body), budget.Small)
	awaitNoMemory(t, s)
	require.Zero(t, core.back.Load())
	broken.Store(true)
	hostile.Send(t, s.Addr(), hostile.HTTP("POST "+queuePath+"/tasks:poll", []byte("{}"), 0))
	await.True(t, "the task is back", func() bool { return core.back.Load() == 1 })
	awaitNoMemory(t, s)
}
