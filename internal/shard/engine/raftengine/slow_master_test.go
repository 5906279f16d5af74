package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// handOvers simulates a member that is always busy, and is the master whenever it does not count as slow. It returns when it begins to.
func handOvers(own, replicas, total time.Duration) (times []time.Duration) {
	var slow slowMaster
	for at := time.Duration(0); at < total; at += tickEvery + time.Millisecond {
		now := epoch.Add(at)
		if slow.isSlow(now) {
			continue
		}
		age := at%max(own, replicas) + 1
		sample := syncSample{replicated: age > replicas}
		if age < own {
			sample.running = age
		}
		slow.observe(sample, now)
		if slow.isSlow(now) {
			times = append(times, at)
		}
	}
	return times
}

func TestSlowMaster_handsOverOnlyIfFarSlowerForLong(t *testing.T) {
	const ms = time.Millisecond
	assert.Len(t, handOvers(4000*ms, ms, 15*time.Second), 1)
	assert.Len(t, handOvers(300*ms, 5*ms, 30*time.Second), 1)
	assert.Empty(t, handOvers(4000*ms, ms, 9*time.Second), "a short fault")
	assert.Empty(t, handOvers(600*ms, 600*ms, time.Hour), "all are slow")
	assert.Empty(t, handOvers(1800*ms, 600*ms, time.Hour), "somewhat slower")
	assert.Empty(t, handOvers(50*ms, ms, time.Hour), "fast enough")
	assert.Empty(t, handOvers(ms, 4000*ms, time.Hour), "slow replicas")
}

func TestSlowMaster_handsOverMoreAndMoreRarely(t *testing.T) {
	times := handOvers(time.Second, time.Millisecond, 4*time.Hour)
	var minutes []int
	for i := 1; i < len(times); i++ {
		minutes = append(minutes, int((times[i]-times[i-1])/time.Minute))
	}
	assert.Equal(t, []int{1, 2, 4, 8, 16, 32, 60, 60}, minutes)
}

func TestSlowMaster_withoutASuccessorCountsAsSlowUntilAMinuteAfterItWas(t *testing.T) {
	var slow slowMaster
	now := epoch
	for range 100 * slowScore {
		now = now.Add(tickEvery)
		slow.observe(syncSample{running: time.Second, replicated: true}, now)
	}
	assert.True(t, slow.isSlow(now.Add(minSlowTime-time.Second)))
	assert.False(t, slow.isSlow(now.Add(minSlowTime)))
}
