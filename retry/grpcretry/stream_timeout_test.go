package grpcretry

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// openInMemory opens a stream to a server that reads nothing. For each attempt, gaps has the
// seconds that pass before each of its messages.
func openInMemory(t *testing.T, m Method, gaps [][]time.Duration) grpc.ClientStream {
	var attempts atomic.Int32
	s, _ := openTo(t.Context(), t, m, func(_ any, s grpc.ServerStream) error {
		for _, gap := range gaps[attempts.Add(1)-1] {
			if !pace.Sleep(s.Context(), gap*time.Second) {
				return status.Error(codes.DeadlineExceeded, "the client has left")
			}
			_ = s.SendMsg(wrapperspb.Bytes(nil))
		}
		return nil
	})
	return s
}

// openTo opens a stream to a handler in memory.
func openTo(ctx context.Context, t *testing.T, m Method, h grpc.StreamHandler) (grpc.ClientStream, *recorder) {
	conn, rec := dialInMemory(t, m, h)
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Feed/Follow")
	require.NoError(t, err)
	return s, rec
}

func dialInMemory(t *testing.T, m Method, h grpc.StreamHandler) (*grpc.ClientConn, *recorder) {
	server := grpc.NewServer(grpc.StaticStreamWindowSize(1<<16), grpc.UnknownServiceHandler(h))
	l := bufconn.Listen(1 << 16)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	c, rec := newClient(t, m, nil)
	conn, err := grpc.NewClient("passthrough:///memory", append(c.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))...)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn, rec
}

func TestStream_timeouts(t *testing.T) {
	perAttempt := &retry.Policy{PerAttempt: 3 * time.Second, Retry: retry.Every(nil)}
	for name, c := range map[string]struct {
		method   Method
		gaps     [][]time.Duration
		busy     time.Duration // the caller's seconds before each RecvMsg
		messages int
		seconds  float64
		timesOut bool
	}{
		"total":                {Method{Policy: &retry.Policy{Total: 5 * time.Second}}, [][]time.Duration{{2, 2, 2}}, 0, 2, 5, true},
		"first message":        {Method{Policy: perAttempt, Idempotent: true}, [][]time.Duration{{9}, {1, 9}}, 0, 2, 13, false},
		"not idempotent":       {Method{Policy: perAttempt}, [][]time.Duration{{9}}, 0, 0, 3, true},
		"later message":        {Method{MessageTimeout: 3 * time.Second, Idempotent: true}, [][]time.Duration{{2, 2, 9}}, 0, 2, 7, true},
		"the caller is slower": {Method{Policy: perAttempt, MessageTimeout: time.Second}, [][]time.Duration{{4, 4}}, 5, 2, 15, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				began, messages := time.Now(), -1
				s := openInMemory(t, c.method, c.gaps)
				var err error
				for ; err == nil; messages++ {
					time.Sleep(c.busy * time.Second)
					err = s.RecvMsg(new(wrapperspb.BytesValue))
				}
				require.Equal(t, c.messages, messages)
				require.Equal(t, c.seconds, time.Since(began).Seconds())
				if c.timesOut {
					require.Equal(t, codes.DeadlineExceeded, status.Code(err), err)
				} else {
					require.ErrorIs(t, err, io.EOF)
				}
			})
		})
	}
}

func TestStream_sendingToAServerThatDoesNotReadTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		s := openInMemory(t, Method{MessageTimeout: time.Second}, [][]time.Duration{{9}})
		for s.SendMsg(wrapperspb.Bytes(make([]byte, 1<<16))) == nil {
		}
		require.Equal(t, codes.DeadlineExceeded, status.Code(s.RecvMsg(new(wrapperspb.BytesValue))))
		require.Equal(t, time.Second, time.Since(began))
	})
}
