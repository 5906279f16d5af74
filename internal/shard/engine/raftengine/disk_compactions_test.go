package raftengine

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
)

func TestReplacedTables_askForASnapshotOnceTheirSpaceIsNeeded(t *testing.T) {
	e := &Engine{room: &room{}, ail: &ailment{}}
	e.room.left.Store(100 << 20)
	tables := pebble.LevelInfo{Tables: []pebble.TableInfo{{FileNum: 1, Size: 20 << 20}}}
	rewrite := pebble.CompactionInfo{Input: []pebble.LevelInfo{tables}}
	asks := func() bool {
		e.releaseTables()
		return e.snapAnew.Swap(false)
	}
	e.room.compactionEnded(rewrite)
	e.room.compactionEnded(pebble.CompactionInfo{Input: rewrite.Input, Output: tables})
	e.room.compactionEnded(pebble.CompactionInfo{Input: rewrite.Input, Err: errNoCompaction})
	require.False(t, asks(), "moves and failures replace nothing")
	e.room.waiting.Store(1)
	require.True(t, asks())
	e.room.waiting.Store(0)
	e.room.compactionEnded(rewrite)
	require.True(t, asks())
}

func TestLevel0_raisesTheWatermarkOnlyWhereItWouldNotFit(t *testing.T) {
	require.EqualValues(t, 21<<20, limitsOf(200<<20, 0).aboveWatermark(26<<20))
	require.Zero(t, limitsOf(100<<30, 0).aboveWatermark(500<<20))
}
