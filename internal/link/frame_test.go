package link

import (
	"net"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestSend_framesThatWaitAreCopiedOnceAndKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frames, size = 64, 250_000
		near, far := net.Pipe()
		defer near.Close()
		from, to, body := newConn(near, size), newConn(far, size), make([]byte, size)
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
