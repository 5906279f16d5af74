package switchyard

import (
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTurns_aTrickleInTheFirstQueueLeavesRoomForTheNext(t *testing.T) {
	turns, now := newTurns([]WorkerQueue{{Name: "high"}, {Name: "low"}}, true), time.Now()
	high, low := turns.lanes[0], turns.lanes[1]
	require.Same(t, high, turns.pick(10, now))
	require.Nil(t, turns.pick(5, now), "it may have a backlog")
	require.Equal(t, 10, turns.polled(high, 1))
	require.Equal(t, 2, turns.pick(9, now).asked)
	require.Same(t, low, turns.pick(7, now))
}

func TestTurns_aQueueThatDoesNotAnswerLosesItsHandlers(t *testing.T) {
	turns, now := newTurns([]WorkerQueue{{Name: "down"}, {Name: "up"}}, true), time.Now()
	down := turns.pick(10, now)
	require.Zero(t, turns.lapse(now.Add(reservationLasts)))
	require.Equal(t, 10, turns.lapse(now.Add(2*reservationLasts)))
	require.Same(t, turns.lanes[1], turns.pick(10, now))
	require.Zero(t, turns.polled(down, 0))
}

func TestTurns_anIdleQueueSavesUpNothing(t *testing.T) {
	turns, now := newTurns([]WorkerQueue{{Name: "a"}, {Name: "b"}}, false), time.Now()
	a := turns.pick(1, now)
	turns.polled(a, 0)
	for range 100 {
		turns.polled(turns.pick(1, now), 1)
	}
	turns.polled(a, 1)
	counts := map[*lane]int{}
	for range 10 {
		l := turns.pick(1, now)
		turns.polled(l, 1)
		counts[l]++
	}
	require.Equal(t, 5, counts[a])
}

func TestMultiWorker_refusesQueuesThatMakeNoSense(t *testing.T) {
	client := &Client{opts: defaultDialOptions()}
	for want, queues := range map[string][]WorkerQueue{
		"0 queues": nil, "twice": {{Name: "a"}, {Name: "a"}}, "at least 1": {{Name: "a", Weight: -1}}, "StrictOrder": {{Name: "a", Weight: 2}},
	} {
		require.ErrorContains(t, NewMultiWorker(client, queues, NewMux(), WorkerOptions{StrictOrder: true, Logger: quiet()}).Run(t.Context()), want)
	}
}

func TestWorker_versionIsTheCommitOrElseThatOfTheModule(t *testing.T) {
	require.Empty(t, versionOf(&debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}))
	info := &debug.BuildInfo{Main: debug.Module{Version: "v1.2.3"}}
	require.Equal(t, "v1.2.3", versionOf(info))
	info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	require.Equal(t, "0123456789ab+dirty", versionOf(info))
}
