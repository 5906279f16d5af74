package partition_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
)

func TestLease_is_not_shortened_or_lengthened_by_jumps_of_the_wall_clock(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		r := newRig(t, partition.Limits{})
		r.addAt(0)
		g := r.pollNow(1)
		require.Len(t, g, 1)
		r.Jump = jump
		r.pass(9 * time.Second)
		require.Empty(t, r.pollNow(1), "jump %v", jump)
		r.pass(2 * time.Second)
		require.Len(t, r.pollNow(1), 1, "jump %v", jump)
		require.False(t, r.complete(g[0]))
	}
}

func TestDelayed_task_follows_the_wall_clock(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addAt(r.Now() + int64(time.Hour))
	require.Empty(t, r.pollNow(1))
	r.Jump = time.Hour // the machine slept
	require.Len(t, r.pollNow(1), 1)
}

func TestTimers_larger_than_its_window_comes_in_order(t *testing.T) {
	r := newRig(t, partition.Limits{TimerWindow: 8, WindowTasks: 16})
	var want []int64
	start := r.Now()
	for i := range 200 {
		at := start + int64(1+(i*37)%200)*int64(time.Second)
		want = append(want, at)
		r.addAt(at)
		_, delays, _ := r.InMemory()
		require.LessOrEqual(t, delays, 16)
	}
	var got []int64
	for len(got) < len(want) {
		r.pass(time.Second)
		for _, g := range r.pollNow(100) {
			require.LessOrEqual(t, g.Body.RunAt, r.Now())
			got = append(got, g.Body.RunAt)
			r.complete(g)
		}
		require.Less(t, r.Now()-start, int64(time.Hour))
	}
	require.IsIncreasing(t, got)
}

func TestWindow_bounds_the_tasks_in_memory(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 10})
	for range 500 {
		r.addAt(0)
		requireReadyAtMost(r, 10)
	}
	for n := 0; n < 500; n++ {
		g := r.pollNow(1)
		require.Len(t, g, 1)
		require.EqualValues(t, n+1, g[0].Seq, "in the order of adding")
		requireReadyAtMost(r, 10)
		r.complete(g[0])
	}
}

func TestDescribe_counts_a_due_task_as_ready_right_after_loading(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addAt(r.Now() + int64(time.Second))
	r.addAt(r.Now() + int64(time.Hour))
	r.pass(time.Minute)
	r.Load()
	d := &partition.Describe{}
	r.Call(d, nil)
	require.False(t, partitiontest.Answered(d), "the timer index has not been read")
	r.rest()
	require.True(t, partitiontest.Answered(d))
	require.Equal(t, partition.StateCounts{Ready: 1, Delayed: 1}, d.Counts)
}

func TestReleased_task_keeps_its_place_in_line(t *testing.T) {
	r := newRig(t, partition.Limits{})
	for range 3 {
		r.addAt(0)
		r.pass(time.Second)
	}
	g := r.pollNow(1)
	require.EqualValues(t, 1, g[0].Seq)
	r.release(g[0])
	again := r.pollNow(2)
	require.EqualValues(t, 1, again[0].Seq)
	require.EqualValues(t, 1, again[0].Attempt)
	require.EqualValues(t, 2, again[1].Seq)
}

// What a partition tells of itself may rest on a write that fails.
func TestAnswers_waitForTheWritesThatTheyRestOn(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addAt(0)
	first := &partition.Poll{Max: 1, Identity: "w", NoWait: true}
	second := &partition.Poll{Max: 1, Identity: "w", NoWait: true}
	d := &partition.Describe{}
	r.Step(first)
	r.Step(second)
	r.Turn()
	r.Do(d)
	require.NotZero(t, r.Writes(), "the lease for the first")
	require.False(t, partitiontest.Answered(first))
	require.False(t, partitiontest.Answered(second), "that there is nothing for the second")
	require.False(t, partitiontest.Answered(d), "that nothing is ready")
	r.rest()
	require.Len(t, first.Granted, 1)
	require.True(t, partitiontest.Answered(second))
	require.Equal(t, partition.StateCounts{Leased: 1}, d.Counts)
}

// Only what changes after a look into the store has begun may have been missed by it, whatever
// other looks are under way.
func TestRedrive_takesATaskThatDiedDuringAnotherLook(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addAt(0)
	g := r.pollNow(1)
	r.call(&partition.BeginLookup{}) // of a purge, say, that takes long
	require.True(t, r.fail(g[0], notRetryable))
	require.Equal(t, 1, r.redriveAll())
}

func requireReadyAtMost(r *rig, n int) {
	ready, _, _ := r.InMemory()
	require.LessOrEqual(r.t, ready, n)
}
