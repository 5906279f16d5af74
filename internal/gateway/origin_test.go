package gateway

import (
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

func TestAdmin_onlyOperatorsOwnConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p, err := port.New(port.Options{
		Listener: l, Tag: &Listener{Reserved: true}, Distrust: true, HelloTimeout: await.Limit,
		MaxConns: 1, MaxConnsPerAddress: 1, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer p.Close()
	hostile.Send(t, l.Addr().String(), []byte("GET"))
	c, err := p.HTTP1().Accept()
	require.NoError(t, err)
	defer c.Close()
	for _, right := range []access.Right{access.Manage, access.Operate} {
		from := newOrigin(c)
		from.trust(&access.Identity{Grants: []access.Grant{{Rights: right}}})
		require.Equal(t, right != access.Operate, from.unauthenticated())
	}
}
