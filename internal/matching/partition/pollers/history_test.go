package pollers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPollerHistory_keepsGoneWorkersForAnHour_unless_it_needs_the_room(t *testing.T) {
	var h History
	h.Init(1)
	h.Began("a", Poll{Kinds: []string{"k"}}, 1)
	h.Ended("a", 1)
	h.Lapsed("a", 2)
	h.prune(goneTTL, goneTTL)
	require.EqualValues(t, 1, h.by["a"].Lost)
	require.Nil(t, h.by["a"].Kinds(), "forecasts do not count on it")
	h.Began("b", Poll{}, goneTTL)
	require.Contains(t, h.by, "b")
	h.Ended("b", goneTTL)
	h.prune(2*goneTTL+1, goneTTL)
	require.Empty(t, h.by)
}

func TestFinishRate_follows_a_worker_and_falls_to_zero(t *testing.T) {
	var h History
	h.Init(1)
	h.Began("a", Poll{}, 0)
	const step = int64(time.Second / 4)
	for i := range int64(400) {
		h.Finished("a", i*step, false)
		if i >= 40 {
			require.InDelta(t, 4, h.by["a"].finishes.rate(i*step), 0.11)
		}
	}
	require.Zero(t, h.by["a"].finishes.rate(400*step+2*finishBucket))
}

func TestPollerHistory_onlyShowsAWorkerWhosePollsWereEnded(t *testing.T) {
	var h History
	h.Init(1)
	h.Began("a", Poll{}, 1)
	h.Leave("a")
	require.Contains(t, h.by, "a", "its poll is still at another partition")
	h.Ended("a", 2)
	require.Empty(t, h.by)
	require.Equal(t, map[string]int64{"a": 2}, h.left)

	h.Began("a", Poll{}, 3)
	require.Empty(t, h.left, "it is back")
	h.Ended("a", 3)
	h.Leave("a")
	h.prune(4+goneTTL, goneTTL)
	require.Empty(t, h.left)
}

func TestPollerHistory_is_bounded_and_forgets(t *testing.T) {
	var h History
	h.Init(2)
	h.Began("a", Poll{}, 1)
	h.Ended("a", 2)
	h.Began("b", Poll{}, 3)
	h.Began("c", Poll{}, 4)
	require.Len(t, h.by, 2)
	h.Began("c", Poll{}, TTL+10)
	require.Contains(t, h.by, "c", "a was forgotten")
	require.NotContains(t, h.by, "a")
	require.Contains(t, h.by, "b", "b still waits")
}
