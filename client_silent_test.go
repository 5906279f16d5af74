package switchyard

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
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
)

// mutedConn loses what is written while muted returns true.
type mutedConn struct {
	net.Conn
	muted func() bool
}

func (c mutedConn) Write(p []byte) (int, error) {
	if c.muted() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestDial_retriesElsewhereWhenAnAddressGoesSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<16), grpc.NewServer(grpc.UnknownServiceHandler(unknownMethod))
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		var silent atomic.Bool
		client, err := Dial("a:1,b:1", WithTimeout(6*time.Second), WithGRPC(grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if address == "a:1" && silent.Load() {
				return nil, net.ErrClosed
			}
			c, err := l.DialContext(ctx)
			return mutedConn{c, func() bool { return address == "a:1" && silent.Load() }}, err
		})))
		require.NoError(t, err)
		defer client.Close()
		client.Conn().Connect()
		synctest.Wait()
		silent.Store(true)
		for range 20 {
			err := client.do(t.Context(), "call", "", func(ctx context.Context, _ bool) error {
				_, err := client.QueueService().ListQueues(ctx, nil)
				return err
			})
			require.Equal(t, codes.Unimplemented, status.Code(err), "the server did not answer: %v", err)
		}
	})
}
