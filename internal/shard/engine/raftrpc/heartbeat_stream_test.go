package raftrpc

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// countStreams counts the streams of heartbeats that a member opens.
func countStreams(n *atomic.Int64) func(*Options) {
	count := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if method == v1.RaftService_StreamHeartbeats_FullMethodName {
			n.Add(1)
		}
		return next(ctx, desc, cc, method, opts...)
	}
	return func(o *Options) {
		o.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(count)}
	}
}

func TestHeartbeats_shareOneStreamOnceTheLevelAllowsIt(t *testing.T) {
	var streams atomic.Int64
	a := bare(t, "a", "c1", countStreams(&streams))
	b := start(t, "b", "c1", nil)
	beat := func() {
		for range 5 {
			require.NoError(t, a.t.Heartbeat("b", b.t.opts.Address, 1))
		}
	}
	a.oldLevel.Store(true)
	beat()
	require.Zero(t, streams.Load())
	a.oldLevel.Store(false)
	beat()
	require.EqualValues(t, 1, streams.Load())

	p, err := a.t.peer("b", raft.ServerAddress(b.t.opts.Address))
	require.NoError(t, err)
	p.drop()
	beat()
	require.EqualValues(t, 2, streams.Load(), "no heartbeat is lost with the old connection")
}

func TestHeartbeats_neverTakeALateAnswerForTheirOwn(t *testing.T) {
	a := bare(t, "a", "c1", nil)
	b := bare(t, "b", "c1", nil)
	p, err := a.t.peer("b", raft.ServerAddress(b.t.opts.Address))
	require.NoError(t, err)
	client, err := p.controlClient()
	require.NoError(t, err)
	send := func(ctx context.Context, term uint64) (*v1.HeartbeatResponse, error) {
		return p.sendHeartbeat(ctx, client, &v1.HeartbeatRequest{Sender: a.t.heartbeatSender("b"), Term: term})
	}
	impatient, giveUp := context.WithTimeout(t.Context(), time.Minute)
	defer giveUp()
	gaveUp := make(chan struct{})
	go func() {
		first := <-b.t.Consumer()
		giveUp()
		<-gaveUp
		first.Respond(&raft.AppendEntriesResponse{Term: 1}, nil)
		second := <-b.t.Consumer()
		second.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
	}()
	_, err = send(impatient, 1)
	close(gaveUp)
	require.Equal(t, codes.Canceled, status.Code(err))
	resp, err := send(t.Context(), 2)
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetTerm())
}
