package port

import (
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

func TestConn_errorsCountUntilTheQueueIsEmpty(t *testing.T) {
	pool := budget.NewPool(budget.Options{
		NodeBytes: 16 << 20, ConnectionBytes: 4 << 20, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	for written, behind := range map[int]bool{HTTP2WriteBuffer: true, 100: false} {
		ours, theirs := net.Pipe()
		defer ours.Close()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		closed := false
		c := &Conn{Conn: ours, frames: newFrames(), account: pool.Open("", func() { closed = true })}
		for range 10 {
			c.Failed(200 << 10)
			_, err := c.Write(make([]byte, written))
			require.NoError(t, err)
		}
		require.Equal(t, behind, closed)
	}
}
