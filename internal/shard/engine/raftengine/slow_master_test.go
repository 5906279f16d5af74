package raftengine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// handOvers simulates a member that is always busy and always elected again, and returns when it hands over.
func handOvers(own, replicas, total time.Duration) (times []time.Duration) {
	var slow slowMaster
	for at := time.Duration(0); at < total; at += tickEvery + time.Millisecond {
		age := at%max(own, replicas) + 1
		sample := syncSample{replicated: age > replicas}
		if age < own {
			sample.running = age
		}
		if slow.observe(sample, uint64(len(times)+1), epoch.Add(at)) {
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

func TestSlowMaster_repeatsAFailedAttemptWithoutAPause(t *testing.T) {
	var slow slowMaster
	assert.True(t, slow.attempt(3, epoch))
	assert.True(t, slow.attempt(3, epoch))
	assert.False(t, slow.attempt(5, epoch))
}
