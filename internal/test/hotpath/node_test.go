package hotpath

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/server"
)

// startNode returns the address of a node with a data directory and the default durability.
func startNode(t *testing.T) string {
	config := server.DefaultConfig()
	config.Listen, config.DataDir = "127.0.0.1:0", t.TempDir()
	node, err := server.New(config, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
	return node.Addr()
}

// dial returns a client that has reached the node, and has created the queue.
func dial(t *testing.T, address, queue string, options ...switchyard.DialOption) *switchyard.Client {
	client, err := switchyard.Dial(address, options...)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.Add(t.Context(), queue, switchyard.Task{Kind: "k"})
	require.NoError(t, err)
	return client
}
