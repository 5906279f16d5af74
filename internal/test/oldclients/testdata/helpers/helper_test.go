package switchyard_test

import (
	"context"
	"log/slog"

	"github.com/switchyard-dev/switchyard/server"
)

// startNode is what the examples of the SDK need from the tests around them: a node in memory.
func startNode() (address string, stop func() error, err error) {
	config := server.DefaultConfig()
	config.Listen, config.Memory = "127.0.0.1:0", true
	node, err := server.New(config, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	return node.Addr(), func() error { cancel(); return <-done }, nil
}
