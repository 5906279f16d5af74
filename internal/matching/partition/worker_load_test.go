package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPollerHistory_keepsGoneWorkersForAnHour_unless_it_needs_the_room(t *testing.T) {
	var h pollerHistory
	h.init(1)
	h.began("a", 1)
	h.named("a", []string{"k"}, 1)
	h.ended("a", 1)
	h.lapsed("a", 2)
	h.prune(goneTTL, goneTTL)
	require.EqualValues(t, 1, h.by["a"].lost)
	require.Nil(t, h.by["a"].namedKinds(), "forecasts do not count on it")
	h.began("b", goneTTL)
	require.Contains(t, h.by, "b")
	h.ended("b", goneTTL)
	h.prune(2*goneTTL+1, goneTTL)
	require.Empty(t, h.by)
}

func TestFinishRate_follows_a_worker_and_falls_to_zero(t *testing.T) {
	var h pollerHistory
	h.init(1)
	h.began("a", 0)
	const step = int64(time.Second / 4)
	for i := range int64(400) {
		h.finished("a", i*step, false)
		if i >= 40 {
			require.InDelta(t, 4, h.by["a"].finishes.rate(i*step), 0.11)
		}
	}
	require.Zero(t, h.by["a"].finishes.rate(400*step+2*finishBucket))
}

func TestWorkerLoad_has_the_oldest_leases_first(t *testing.T) {
	var w WorkerLoad
	for i := range 100 {
		w.hold(time.Duration(i * 37 % 100))
	}
	require.Equal(t, 100, w.Held)
	require.Len(t, w.HeldFor, DescribedLeases)
	for i, age := range w.HeldFor {
		require.EqualValues(t, 99-i, age)
	}
}

func TestPollerHistory_onlyShowsAWorkerWhosePollsWereEnded(t *testing.T) {
	var h pollerHistory
	h.init(1)
	h.began("a", 1)
	h.leave("a")
	require.Contains(t, h.by, "a", "its poll is still at another partition")
	h.ended("a", 2)
	require.Empty(t, h.by)
	require.Equal(t, map[string]int64{"a": 2}, h.left)

	h.began("a", 3)
	require.Empty(t, h.left, "it is back")
	h.ended("a", 3)
	h.leave("a")
	h.prune(4+goneTTL, goneTTL)
	require.Empty(t, h.left)
}
