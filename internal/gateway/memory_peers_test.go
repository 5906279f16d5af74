package gateway

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

const largeTaskBytes = 128 << 10

// largePartitions gives a large task to every poll, and counts those that come back.
type largePartitions struct {
	v1.UnimplementedMatchingServiceServer
	back atomic.Int32
}

func (*largePartitions) PartitionPollTasks(context.Context, *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	return &v1.PartitionPollTasksResponse{Response: &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{Payload: make([]byte, largeTaskBytes)}}}}, nil
}

func (p *largePartitions) UndoPoll(_, _ string, tasks []*v1.LeasedTask, _ []*v1.WaitingCall) {
	p.back.Add(int32(len(tasks)))
}

func TestMemory_aNodeThatDoesNotReadGetsOnlyItsShareOfAnswers(t *testing.T) {
	servers := NewPeerServers(slog.New(slog.DiscardHandler))
	engine := &largePartitions{}
	servers.RegisterPartitions(engine, engine, 4*8*largeTaskBytes, slog.New(slog.DiscardHandler))
	s := servers.GRPC
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = s.Serve(l) }()
	defer s.Stop()

	poll := &v1.PartitionPollTasksRequest{Request: &v1.PollTasksRequest{MaxTasks: 1}}
	data, _ := proto.Marshal(poll)
	hostile.Send(t, l.Addr().String(), hostile.GRPC(10, v1.MatchingService_PartitionPollTasks_FullMethodName, data, 0))
	await.True(t, "all but four polls are undone", func() bool { return engine.back.Load() == 6 })

	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	for range 10 {
		resp, err := v1.NewMatchingServiceClient(conn).PartitionPollTasks(t.Context(), poll)
		require.NoError(t, err)
		require.Len(t, resp.GetResponse().GetTasks()[0].GetPayload(), largeTaskBytes)
	}
}

func TestMemory_anAnswerThatGRPCDropsGivesItsRoomBack(t *testing.T) {
	var done atomic.Bool
	_, err := encodeWatched(&v1.LeasedTask{Payload: make([]byte, largeTaskBytes)}, func() { done.Store(true) })
	require.NoError(t, err)
	await.True(t, "the room is back", func() bool {
		runtime.GC()
		return done.Load()
	})
}
