package ready

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBucket(t *testing.T) {
	second := int64(time.Second)
	b := newTokenBucket(10, 1, 0, 0)
	take := func(now int64) (n int) {
		for {
			ok, at := b.ready(now)
			if !ok {
				require.Greater(t, at, now)
				return n
			}
			b.take()
			n++
		}
	}
	require.Equal(t, 1, take(0))
	require.Equal(t, 10, take(10*second), "no more than a second's")
	require.Equal(t, 0, take(10*second))
	require.Equal(t, 5, take(10*second+second/2))
	ok, at := b.ready(10*second + second/2)
	require.False(t, ok)
	ok, _ = b.ready(at)
	require.True(t, ok, "at the time that it said")
	b.setRate(0.5, at)
	take(at)
	require.Equal(t, 0, take(at+second))
	require.Equal(t, 1, take(at+2*second+1000))
	require.Equal(t, 1, take(at+100*second), "one has room however slow")
	b.setRate(0, at+100*second)
	require.Equal(t, 0, take(at+1000*second))
}
