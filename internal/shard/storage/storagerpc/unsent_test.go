package storagerpc

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestClient_knowsWhetherACallMayHaveBeenSent(t *testing.T) {
	serve := func(l net.Listener, handler grpc.StreamHandler) {
		s := grpc.NewServer(grpc.UnknownServiceHandler(handler))
		defer s.Stop()
		_ = s.Serve(l) // until the listener is closed
	}
	ports := map[string]struct {
		sent bool
		run  func(net.Listener)
	}{
		"refuses": {false, func(l net.Listener) { l.Close() }},
		"accepts and closes": {false, func(l net.Listener) {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				conn.Close()
			}
		}},
		"closes when it has the call": {true, func(l net.Listener) {
			serve(l, func(_ any, stream grpc.ServerStream) error {
				l.Close()
				<-stream.Context().Done()
				return stream.Context().Err()
			})
		}},
		"quotes a failure of its own to connect": {true, func(l net.Listener) {
			serve(l, func(any, grpc.ServerStream) error { return status.Error(codes.Unavailable, "Error while dialing") })
		}},
	}
	calls := map[string]func(context.Context, *Client) error{
		"unary": func(ctx context.Context, c *Client) error {
			return c.Do(ctx, func(ctx context.Context, s v1.StorageServiceClient) error {
				_, err := s.StorageInfo(ctx, &v1.StorageInfoRequest{})
				return err
			})
		},
		"stream": func(ctx context.Context, c *Client) error {
			return c.MapCall(ctx, &v1.MapCallRequest{}, func(shard.BucketID, []byte, error) {})
		},
	}
	for name, port := range ports {
		for kind, call := range calls {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					l := bufconn.Listen(1 << 16)
					defer l.Close()
					go port.run(l)
					dial := func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
					c, err := NewClient("member", ClientOptions{DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}})
					require.NoError(t, err)
					defer c.Close()

					var failure *ConnError
					require.ErrorAs(t, call(t.Context(), c), &failure)
					assert.Equal(t, port.sent, failure.Sent, "%v", failure)
				})
			})
		}
	}
}
