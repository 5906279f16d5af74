package sdk_test

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// inVirtualTime runs a test with a client of the real frontend, queues and store. It is connected in memory, because
// virtual time stands still while anybody waits for a socket. The test must not be parallel: see bubble.WithEmptyPools.
func inVirtualTime(t *testing.T, test func(*testing.T, *switchyard.Client)) {
	bubble.WithEmptyPools(t, func(t *testing.T) {
		f := newFrontend(t)
		server := grpc.NewServer()
		listener := bufconn.Listen(1 << 20)
		v1.RegisterTaskServiceServer(server, f)
		v1.RegisterQueueServiceServer(server, f)
		v1.RegisterCallServiceServer(server, f)
		v1.RegisterServerServiceServer(server, f)
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(server.Stop)
		client, err := switchyard.Dial("passthrough:///memory", switchyard.WithGRPC(
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
		test(t, client)
	})
}

func newFrontend(t *testing.T) *frontend.Frontend {
	r := localsets.Single(t, matching.RegisterFunctions)
	logger := slog.New(slog.DiscardHandler)
	queues, err := matching.New(matching.Options{Router: r, AutoCreateQueues: true, Logger: logger})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, queues.Stop(context.Background())) })
	f, err := frontend.New(frontend.Options{Backend: struct {
		*matching.Engine
		frontend.Services
	}{Engine: queues}})
	require.NoError(t, err)
	return f
}
