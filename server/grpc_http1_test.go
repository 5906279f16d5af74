package server

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/switchyard-dev/switchyard/api/externalscaler"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

// connectThroughProxy puts Go's own proxy before an address. With TLS, it offers both HTTP/2 and HTTP/1.1.
func connectThroughProxy(t *testing.T, address string, secure *tls.Config, opts ...grpc.DialOption) *grpc.ClientConn {
	target := &url.URL{Scheme: "http", Host: address}
	if secure != nil {
		target.Scheme = "https"
	}
	transport := &http.Transport{TLSClientConfig: secure, ForceAttemptHTTP2: true}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, proxy.ErrorLog = transport, slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	front := httptest.NewUnstartedServer(proxy)
	front.Config.Protocols = new(http.Protocols)
	front.Config.Protocols.SetUnencryptedHTTP2(true)
	front.Start()
	t.Cleanup(func() { front.Close(); transport.CloseIdleConnections() })
	return connectTo(t, front.Listener.Addr().String(), opts...)
}

func TestGRPC_worksThroughAProxyThatOffersHTTP1Too(t *testing.T) {
	files := grpctest.NewCertificates(t)
	s := startSmall(t, func(c *Config) { c.TLS = TLSConfig(files) })
	conn := connectThroughProxy(t, s.Addr(), clientTLS(t, files, certs.Request{Name: "proxy"}))
	tasks, payload := v1.NewTaskServiceClient(conn), strings.Repeat("x", 300<<10)

	_, err := tasks.AddTasks(shortly(t), someTask(payload))
	require.NoError(t, err)
	stream, err := externalscaler.NewExternalScalerClient(conn).StreamIsActive(shortly(t), kedaTrigger("queue", "q"))
	require.NoError(t, err)
	first, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, first.GetResult())
	polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Minute)})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 1)
	require.Contains(t, polled.String(), payload)

	_, err = v1.NewQueueServiceClient(conn).DescribeQueue(shortly(t), &v1.DescribeQueueRequest{Queue: "none"})
	require.Equal(t, reason.QueueNotFound, reason.Of(err), err)
	require.Equal(t, "none", reason.From(err).Meta()["queue"])
	_, err = tasks.AddTasks(shortly(t), someTask(strings.Repeat("x", s.config.Limits.RequestBytes)))
	require.Equal(t, reason.RequestTooLarge, reason.Of(err), err)
	err = conn.Invoke(shortly(t), "/no.Service/"+strings.Repeat("ä", 2000), &emptypb.Empty{}, &emptypb.Empty{})
	require.Equal(t, reason.UnknownMethod, reason.Of(err), err)
}

func TestGRPC_overHTTP1EndsThePollOfAVanishedClient(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	conn := connectThroughProxy(t, s.Addr(), nil)
	go v1.NewTaskServiceClient(conn).PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Minute)})
	await.True(t, "the poll waits", func() bool { return s.frontend.InFlight() == 1 })
	require.NoError(t, conn.Close())
	await.True(t, "the poll has ended", func() bool { return s.frontend.InFlight() == 0 })
}

func TestGRPC_overHTTP1IsClosedToWebPagesAndAtTheConsole(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Console.Listen = "127.0.0.1:0" })
	list := func(conn *grpc.ClientConn) codes.Code {
		_, err := v1.NewQueueServiceClient(conn).ListQueues(shortly(t), &v1.ListQueuesRequest{})
		return status.Code(err)
	}
	require.Equal(t, codes.OK, list(connectThroughProxy(t, s.Addr(), nil)))
	require.Equal(t, codes.PermissionDenied, list(connectThroughProxy(t, s.Addr(), nil, grpc.WithAuthority("rebound.example"))))
	require.NotEqual(t, codes.OK, list(connectThroughProxy(t, s.listeners[1].Addr().String(), nil)))
}

// By default, an Application Load Balancer of AWS takes a target for healthy if this method is unimplemented.
func TestGRPC_unknownMethodIsUnimplementedForEverybodyAtThePublicAddress(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Admin.Shared = false })
	_, err := v1.NewAccessServiceClient(connectTo(t, s.AdminAddr())).CreateKey(shortly(t),
		&v1.CreateKeyRequest{Name: "ops", Grants: []*v1.Grant{{Rights: access.Admin.Proto()}}})
	require.NoError(t, err)
	await.True(t, "the key is known", func() bool { return !s.core.Keys().Directory().Open() })
	for _, conn := range []*grpc.ClientConn{connect(t, s), connectThroughProxy(t, s.Addr(), nil)} {
		require.Equal(t, codes.Unimplemented, status.Code(conn.Invoke(shortly(t), "/AWS.ALB/healthcheck", &emptypb.Empty{}, &emptypb.Empty{})))
	}
}
