package grpcbalance

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

type message = healthpb.HealthCheckRequest

// dialOneStream connects to a server that takes one call at a time and answers it with reply.
func dialOneStream(t *testing.T, options string, reply *message) *grpc.ClientConn {
	l := serveInMemory(t, grpc.MaxConcurrentStreams(1), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if err := s.RecvMsg(&message{}); err != nil {
			return err
		}
		return s.SendMsg(reply)
	}))
	return grpctest.Dial(t, grpctest.Resolver("a"), config(leastLoaded, options),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
}

func TestCallersMistakes_doNotCountAgainstTheServer(t *testing.T) {
	good, bad := &message{Service: "good"}, &message{Service: "\xff"}
	conn := dialOneStream(t, `{}`, bad)
	require.Error(t, conn.Invoke(t.Context(), "/a/B", bad, &message{}))
	require.Error(t, conn.Invoke(t.Context(), "/a/B", good, &message{}, grpc.MaxCallSendMsgSize(1)))
	require.Zero(t, stats(t).Results[balance.Failure]+stats(t).Results[balance.Refused])
	require.Error(t, conn.Invoke(t.Context(), "/a/B", good, &message{}))
	require.EqualValues(t, 1, stats(t).Results[balance.Failure], "the server's own mistake counts")
}

func TestPing_sparesAFullConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		conn := dialOneStream(t, `{"ping": {}}`, &message{})
		_, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, "/a/B")
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Zero(t, stats(t).MarkedSilent)
	})
}

func TestDeadline_countsOnlyIfTheServerHasNotAnswered(t *testing.T) {
	for messages := range 2 {
		bubble.Test(t, func(t *testing.T) {
			l := serveInMemory(t, grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
				for range messages {
					_ = s.SendMsg(&message{})
				}
				<-t.Context().Done()
				return nil
			}))
			conn := grpctest.Dial(t, grpctest.Resolver("a"), config(leastLoaded, `{}`),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/a/B")
			for err == nil {
				err = s.RecvMsg(&message{})
			}
			synctest.Wait()
			require.EqualValues(t, 1-messages, stats(t).Results[balance.Failure])
		})
	}
}
