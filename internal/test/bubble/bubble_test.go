package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// In a plain bubble, this crashes the race detector.
func TestBubble_letsManyGoroutinesFireTimersAtOnce(t *testing.T) {
	Test(t, func(t *testing.T) {
		start := time.Now()
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20_000 {
					<-time.After(0)
				}
				time.Sleep(time.Hour)
			})
		}
		all.Wait()
		require.Equal(t, time.Hour, time.Since(start))
	})
}

func TestBubbles_thatOverlapGiveTheThreadsBackAtTheEnd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	enter()
	enter()
	leave()
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
	leave()
	require.Equal(t, 3, runtime.GOMAXPROCS(0))
}
