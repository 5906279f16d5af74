package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestElections_backOffUntilThereIsAMaster(t *testing.T) {
	el := elections{settled: 7}
	for _, step := range []struct {
		why       string
		term      uint64
		hasMaster bool
		doublings uint64
	}{
		{"cut off", 7, false, 0},
		{"the first election", 8, false, 0},
		{"the second", 9, false, 1},
		{"still the second", 9, false, 1},
		{"the third", 10, false, 2},
		{"many", 200, false, maxDoublings},
		{"elected", 200, true, 0},
		{"the next failover", 201, false, 0},
	} {
		changes := step.doublings != el.doublings
		require.Equal(t, changes, el.observe(step.term, step.hasMaster), step.why)
		require.Equal(t, step.doublings, el.doublings, step.why)
	}
}

func TestElections_leaveTimeForSlowSyncsFromTheStart(t *testing.T) {
	var el elections
	require.Equal(t, time.Second, el.timeout(time.Second, 10*time.Millisecond))
	require.Equal(t, 8*time.Second, el.timeout(time.Second, 500*time.Millisecond))
	require.Equal(t, time.Second<<maxDoublings, el.timeout(time.Second, time.Hour))
}
