package silence

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestWrite_goesOnForAsLongAsTheOtherSideReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const pieces = 20
		near, far := net.Pipe()
		defer far.Close()
		conn := Watch(near, Options{Limit: 2 * time.Second, Awaited: func() bool { return true }, Ping: func(context.Context) {}, Silent: func() {}})
		go func() {
			for range pieces {
				time.Sleep(700 * time.Millisecond)
				_, _ = io.CopyN(io.Discard, far, writePiece)
			}
		}()
		began := time.Now()
		n, err := conn.Write(make([]byte, 2*pieces*writePiece))
		require.ErrorIs(t, err, io.ErrClosedPipe)
		require.Equal(t, pieces*writePiece, n)
		require.LessOrEqual(t, time.Since(began), pieces*700*time.Millisecond+2500*time.Millisecond)
	})
}
