package raftengine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReclaim_flushesAQuietMemberAndSnapshotsWhenItsTablesHaveShrunk(t *testing.T) {
	var r reclaimer
	for i, step := range []struct {
		megabytes       uint64
		flushes         int64
		flush, snapshot bool
	}{
		{10, 0, false, false},    // too small to matter
		{1000, 40, false, false}, // busy
		{1000, 40, true, false},
		{900, 41, false, false},
		{700, 41, true, true},
		{700, 42, false, false},
		{20, 42, false, true},
		{0, 42, false, false},
	} {
		flush, snapshot := r.next(step.megabytes<<20, 0, step.flushes)
		require.Equal(t, []bool{step.flush, step.snapshot}, []bool{flush, snapshot}, "step %d", i)
	}
}

func TestReclaim_replacesALargeSnapshotWhoseTablesItHasNeverSeen(t *testing.T) {
	var r reclaimer
	_, snapshot := r.next(4<<20, 130<<20, 0)
	require.True(t, snapshot)
	_, snapshot = r.next(4<<20, 4<<20, 0)
	require.False(t, snapshot)
}
