package ports

import (
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddress_staysReservedWhileListenersComeAndGo(t *testing.T) {
	port := Range(t, 1)
	for range 3 {
		_, err := net.Dial("tcp", address(port))
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		_, err = reserve(port, 1)
		require.ErrorIs(t, err, syscall.EADDRINUSE)

		l, err := net.Listen("tcp", address(port))
		require.NoError(t, err)
		require.NoError(t, tryUDP(port))
		c, err := net.Dial("tcp", address(port))
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.NoError(t, l.Close())
	}
}

func TestRange_reservesEveryPort(t *testing.T) {
	first := Range(t, 5)
	for port := first; port < first+5; port++ {
		_, err := hold(port)
		require.ErrorIs(t, err, syscall.EADDRINUSE)
	}
}

func TestReserve_passesOverAPortWhoseUDPIsInUse(t *testing.T) {
	port, release, err := reserveAny(1)
	require.NoError(t, err)
	c, err := net.ListenPacket("udp", address(port))
	require.NoError(t, err)
	defer c.Close()
	release()
	_, err = reserve(port, 1)
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}
