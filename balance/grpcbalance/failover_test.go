package grpcbalance

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

func TestFailover_endsCallsOnASilentServerButNotOnALoneOrBusyOne(t *testing.T) {
	for name, want := range map[string]codes.Code{"silent": codes.Unavailable, "lone": codes.DeadlineExceeded, "busy": codes.DeadlineExceeded} {
		bubble.Test(t, func(t *testing.T) {
			var cut atomic.Bool
			healthy := serveInMemory(t)
			suspect := serveInMemory(t, grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
				for pace.Sleep(t.Context(), time.Second) {
					if method, _ := grpc.MethodFromServerStream(s); name == "busy" && method == "/a/B" {
						_ = s.SendMsg(&message{})
					}
				}
				return nil
			}))
			r := grpctest.Resolver("suspect")
			conn := grpctest.Dial(t, r, config(leastLoaded, `{"ping": {}}`),
				grpc.WithTransportCredentials(WithFailover(insecure.NewCredentials())),
				grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
					if address == "healthy" {
						return healthy.DialContext(ctx)
					}
					c, err := suspect.DialContext(ctx)
					return lossyConn{c, &cut}, err
				}))
			ctx, cancel := context.WithTimeout(t.Context(), 22*time.Second)
			defer cancel()
			s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/a/B")
			synctest.Wait()
			cut.Store(true)
			if name != "lone" {
				r.UpdateState(grpctest.State("suspect", "healthy"))
			}
			for err == nil {
				err = s.RecvMsg(&message{})
			}
			require.Equal(t, want, status.Code(err), "%s: %v", name, err)
		})
	}
}

func TestFailover_leavesADeadConnectionToALoneServerThatAnswersOnANewOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		server := serveInMemory(t, grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			if method, _ := grpc.MethodFromServerStream(s); method == "/a/B" {
				<-s.Context().Done()
			}
			return status.Error(codes.Unimplemented, "no such method")
		}))
		var firstCut, dialed atomic.Bool
		conn := grpctest.Dial(t, grpctest.Resolver("lone"), config(leastLoaded, `{"ping": {}}`),
			grpc.WithTransportCredentials(WithFailover(insecure.NewCredentials())),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				c, err := server.DialContext(ctx)
				if !dialed.Swap(true) {
					c = lossyConn{c, &firstCut}
				}
				return c, err
			}))
		ctx, cancel := context.WithTimeout(t.Context(), 22*time.Second)
		defer cancel()
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/a/B")
		require.NoError(t, err)
		synctest.Wait()
		firstCut.Store(true)
		require.Equal(t, codes.Unavailable, status.Code(s.RecvMsg(&message{})))
	})
}
