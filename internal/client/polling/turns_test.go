package polling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTurns_aTrickleInTheFirstQueueLeavesRoomForTheNext(t *testing.T) {
	turns := NewTurns([]int{0, 0}, true)
	now := time.Now()
	high, low := turns.Subscriptions[0], turns.Subscriptions[1]
	require.Same(t, high, turns.Pick(10, now))
	require.Nil(t, turns.Pick(5, now), "it may have a backlog")
	require.Equal(t, 10, turns.Polled(high, 1))
	require.Equal(t, 2, turns.Pick(9, now).Asked)
	require.Same(t, low, turns.Pick(7, now))
}

func TestTurns_aQueueThatDoesNotAnswerLosesItsHandlers(t *testing.T) {
	turns := NewTurns([]int{0, 0}, true)
	now := time.Now()
	down := turns.Pick(10, now)
	require.Zero(t, turns.Expire(now.Add(reservationLasts)))
	require.Equal(t, 10, turns.Expire(now.Add(2*reservationLasts)))
	require.Same(t, turns.Subscriptions[1], turns.Pick(10, now))
	require.Zero(t, turns.Polled(down, 0))
}

func TestTurns_anIdleQueueSavesUpNothing(t *testing.T) {
	turns := NewTurns([]int{0, 0}, false)
	now := time.Now()
	a := turns.Pick(1, now)
	turns.Polled(a, 0)
	for range 100 {
		turns.Polled(turns.Pick(1, now), 1)
	}
	turns.Polled(a, 1)
	counts := map[*Subscription]int{}
	for range 10 {
		l := turns.Pick(1, now)
		turns.Polled(l, 1)
		counts[l]++
	}
	require.Equal(t, 5, counts[a])
}
