package routed

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// lostMaster says that it is the master, and then loses every call.
type lostMaster struct {
	v1.UnimplementedStorageServiceServer
}

func (lostMaster) Discover(_ *v1.DiscoverRequest, stream v1.StorageService_DiscoverServer) error {
	if err := stream.Send(&v1.DiscoverResponse{BucketCount: buckets, Master: "m", Term: 1}); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func (lostMaster) StorageInfo(context.Context, *v1.StorageInfoRequest) (*v1.StorageInfoResponse, error) {
	return nil, status.Error(codes.Unavailable, "lost")
}

func (lostMaster) SetRebalancer(context.Context, *v1.SetRebalancerRequest) (*v1.SetRebalancerResponse, error) {
	return nil, status.Error(codes.Unavailable, "lost")
}

func TestStore_pausesBetweenCallsThatFailAtOnce(t *testing.T) {
	requests := map[string]func(context.Context, *router.Router) error{
		"ask": func(ctx context.Context, r *router.Router) error {
			_, err := ask(ctx, r, "set")
			return err
		},
		"tell": func(ctx context.Context, r *router.Router) error {
			return tell(ctx, r, []answer{{name: "set"}}, true, 1)["set"]
		},
	}
	for name, request := range requests {
		for port, closes := range map[string]bool{"accepts and closes": true, "loses each call": false} {
			t.Run(name+"/"+port, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { countCalls(t, closes, request) })
			})
		}
	}
}

// countCalls makes a request of a master that loses each call, or whose port only accepts and closes by then.
func countCalls(t *testing.T, closes bool, request func(context.Context, *router.Router) error) {
	l := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	v1.RegisterStorageServiceServer(server, lostMaster{})
	go server.Serve(l)
	defer server.Stop()

	var gone atomic.Bool
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		if !gone.Load() {
			return l.DialContext(ctx)
		}
		near, far := net.Pipe()
		return near, far.Close()
	}
	// A loop without pauses would keep virtual time from passing, so the count ends it.
	const tooMany = 200
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls atomic.Int64
	count := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if calls.Add(1) == tooMany {
			cancel()
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	r, err := router.New(router.Options{
		Topology:    router.Static(router.Set{Name: "set", Members: []router.Member{{ID: "m", Address: "m"}}}),
		BucketCount: buckets,
		Dial:        []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithChainUnaryInterceptor(count)},
	})
	require.NoError(t, err)
	defer r.Close()
	synctest.Wait()
	if closes {
		gone.Store(true)
		server.Stop()
		synctest.Wait()
	}

	assert.Error(t, request(ctx, r))
	assert.Greater(t, calls.Load(), int64(1), "the call is repeated")
	assert.Less(t, calls.Load(), int64(tooMany), "the rebalancer spins")
}
