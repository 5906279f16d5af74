package node

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestLocator_followsGossipWhileTheNameIsStale(t *testing.T) {
	old, err := net.Listen("tcp", ports.Address(t))
	require.NoError(t, err)
	defer old.Close()
	_, number, _ := net.SplitHostPort(old.Addr().String())
	moved, err := net.Listen("tcp", "127.0.0.2:"+number)
	require.NoError(t, err)
	l, name := &locator{network: sockets.OrSystem(nil), hosts: map[string]*location{}}, "localhost:"+number
	reaches := func(want net.Listener) net.Conn {
		conn, err := l.dial(t.Context(), name)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		require.Equal(t, want.Addr().String(), conn.RemoteAddr().String())
		return conn
	}

	first := reaches(old)
	l.locate(name, "127.0.0.2")
	_, err = first.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
	reaches(moved)
	require.NoError(t, moved.Close())
	reaches(old) // Gossip may be on a network of its own.
}
