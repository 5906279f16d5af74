package link

import (
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestSend_framesThatWaitAreCopiedOnceAndKeepTheirOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const frames, size = 64, 250_000
		near, far := net.Pipe()
		defer near.Close()
		from := newConn(near, size, false)
		to := newConn(far, size, false)
		body := make([]byte, size)
		go func() { _ = from.send(kindResponse, 0, body) }()
		synctest.Wait()

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for call := range uint64(frames) {
			require.NoError(t, from.send(kindResponse, call+1, body))
		}
		runtime.ReadMemStats(&after)
		require.Less(t, int(after.TotalAlloc-before.TotalAlloc), 2*frames*size, "this is what the meter is told")

		for call := range uint64(frames + 1) {
			f, err := to.readFrame()
			require.NoError(t, err)
			require.Equal(t, call, f.call)
			f.body.Free()
		}
	})
}

func TestSend_anIdleConnectionKeepsNoLargeBuffer(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	c := newConn(near, 0, false)
	for _, size := range []int{10, 900_000, 900_000, 16_000, 2 << 20} {
		require.NoError(t, c.send(kindResponse, 0, make([]byte, size)))
		require.LessOrEqual(t, cap(c.unsent)+cap(c.spare), 32<<10)
	}
}

func TestChatter_onlyFloodsAreExcess(t *testing.T) {
	var c chatter
	for _, k := range []kind{kindAuth, kindRequest, kindRequest, kindAuth} {
		require.False(t, c.excess(k, 0))
	}
	require.True(t, c.excess(kindCancel, 0))
	require.False(t, c.excess(kindPing, int64(time.Second)))
}

func TestServer_aClientThatDoesNotReadDelaysNoGoaway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := NewServer(ServerOptions{})
		var clients []*conn
		for range 20 {
			near, far := net.Pipe()
			s.conns[&serverConn{conn: newConn(near, 0, false)}] = struct{}{}
			clients = append(clients, newConn(far, 0, false))
		}
		go s.GracefulStop()
		for _, c := range clients {
			f, err := c.readFrame()
			require.NoError(t, err)
			require.Equal(t, kindGoaway, f.kind)
		}
	})
}
