package partition_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestMemory_pollsWaitWhileManyLeasesAreBeingWritten(t *testing.T) {
	r := newRig(t, partition.Limits{WindowBytes: 4000, PollBytes: 1000})
	var polls []*partition.Poll
	for range 6 {
		polls = append(polls, r.Poll(1, time.Minute, nil))
		r.Add(nil, rows.Body{Payload: make([]byte, 1000)})
		r.Turn()
	}
	require.Same(t, polls[4], r.FirstPoll())
	r.rest()
	for _, p := range polls {
		require.Len(t, partitiontest.Tasks(p), 1)
	}
}

func TestMemory_returningTasksAreMovedAndReadAFewAtATime(t *testing.T) {
	const n = 20
	r := newRig(t, partition.Limits{WindowBytes: 4000, BatchBytes: 3000})
	r.add(slices.Repeat([]rows.Body{{Payload: make([]byte, 3000)}}, n)...)
	for range n {
		require.Len(t, r.pollNow(1), 1)
	}
	before := r.BatchesMade()
	r.pass(2 * rigSettings.LeaseTime)
	require.GreaterOrEqual(t, r.BatchesMade(), before+n)
	ready, _, _ := r.InMemory()
	require.Equal(t, 1, ready)
	require.Len(t, r.workAll(n), n)
}
