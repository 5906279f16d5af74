package link

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// valve is a connection that counts its writes, and holds them while it has a token.
type valve struct {
	net.Conn
	shut   chan struct{}
	writes atomic.Int32
}

func (v *valve) Write(p []byte) (int, error) {
	v.shut <- struct{}{}
	<-v.shut
	v.writes.Add(1)
	return v.Conn.Write(p)
}

func TestShared_callersKeepTheirDeadlinesAndLargeRequestsWhileThePeerDoesNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, l, _ := startHolding(t)
		v := &valve{shut: make(chan struct{}, 1)}
		f := &fixture{Client: NewClient(ClientOptions{Codec: codec, MaxMessage: 1 << 20, Shared: true, Dial: func(ctx context.Context) (_ net.Conn, err error) {
			v.Conn, err = l.dial(ctx)
			return v, err
		}})}
		defer f.Close()
		require.False(t, f.Ready())
		synctest.Wait()
		require.True(t, f.Ready())

		var callers sync.WaitGroup
		call := func(n, size int) {
			for range n {
				callers.Go(func() {
					got, err := f.do(t.Context(), strings.Repeat("x", size))
					assert.NoError(t, err)
					assert.Len(t, got, size)
				})
			}
			synctest.Wait()
		}
		v.shut <- struct{}{}
		call(100, 10)
		<-v.shut
		callers.Wait()
		require.LessOrEqual(t, v.writes.Load(), int32(3), "the greeting, the first requests, and all others")

		v.shut <- struct{}{}
		call(20, 500<<10)
		x := f.live.Load()
		x.mu.Lock()
		assert.Less(t, x.waiting, 2*sharedUnsent)
		x.mu.Unlock()
		for _, size := range []int{1, 500 << 10} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := f.do(ctx, strings.Repeat("x", size))
			cancel()
			assert.Equal(t, codes.DeadlineExceeded, status.Code(err))
		}
		<-v.shut
		callers.Wait()
	})
}
