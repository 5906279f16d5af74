package switchyard

import (
	"context"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// completingServer is a fake server with the feature complete_and_poll.
type completingServer struct {
	*fakeServer
	v1.UnimplementedServerServiceServer
	pollTime time.Duration
	// withPolls counts the completions that came with a poll.
	withPolls atomic.Int64
}

func (s *completingServer) GetServerInfo(context.Context, *v1.GetServerInfoRequest) (*v1.GetServerInfoResponse, error) {
	limits := &v1.ServerLimits{BatchItems: 1000, RequestBytes: 1 << 20}
	return &v1.GetServerInfoResponse{Features: []string{rpc.FeatureCompleteAndPoll}, Limits: limits}, nil
}

func (s *completingServer) PollTasks(ctx context.Context, r *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	if !pace.Sleep(ctx, s.pollTime) {
		return nil, ctx.Err()
	}
	response, err := s.fakeServer.PollTasks(ctx, r)
	if err != nil || r.Complete == nil {
		return response, err
	}
	s.withPolls.Add(int64(len(r.Complete.LeaseTokens)))
	r.Complete.Queue = r.Queue
	response.Completed, err = s.CompleteTasks(ctx, r.Complete)
	return response, err
}

// dial connects without a socket, so that both sides can run in virtual time.
func (s *completingServer) dial(t *testing.T) *Client {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	v1.RegisterTaskServiceServer(server, s)
	v1.RegisterServerServiceServer(server, s)
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	s.address = "passthrough:///fake"
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
	client := dialFake(t, s.fakeServer, WithGRPCOnly(), WithGRPC(dialer))
	client.rpc.Intercepted = false // The client would take the dialer for an interceptor, and combine no calls.
	return client
}

func TestWorker_completesAndPollsInOneCallWhilePollsAreQuick(t *testing.T) {
	// On another thread, a poller can wake before the handler has freed its slot, and then sends the completion alone.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const tasks = 20
	for name, test := range map[string]struct {
		pollTime  time.Duration
		withPolls int64
	}{
		// The first completion and the 18th go alone, to measure the round trip.
		"quick polls": {time.Millisecond, tasks - 2},
		"slow polls":  {100 * time.Millisecond, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				server := &completingServer{fakeServer: newFake(), pollTime: test.pollTime}
				client := server.dial(t)
				addTasks(t, client, tasks)
				w := startWorker(t, client, HandlerFunc(func(context.Context, *Job) error {
					time.Sleep(100 * time.Millisecond) // Too slow to be fetched ahead.
					return nil
				}), WorkerOptions{Concurrency: 1})

				await.True(t, "all tasks are completed", func() bool { return w.Stats().Completed == tasks })
				require.Equal(t, test.withPolls, server.withPolls.Load())
			})
		})
	}
}
