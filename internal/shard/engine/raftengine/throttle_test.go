package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThrottle_slowsWritesAsSpaceRunsOutButNeverStopsThem(t *testing.T) {
	limits := limitsOf(100<<30, 0)
	pause := func(left uint64, bytes int) time.Duration {
		var th throttle
		th.rate.Store(limits.writeRate(left))
		return th.charge(bytes)
	}
	require.Zero(t, pause(limits.refuse, 1<<20))
	require.Equal(t, time.Second, pause(limits.reserve+limits.compact+10<<20, 1<<20))
	require.Equal(t, maxWritePause, pause(0, 16<<20))
	require.Zero(t, pause(0, 100))
}
