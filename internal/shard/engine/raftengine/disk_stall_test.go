package raftengine

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestStalled_excusesRowsWhileTablesAreWritten(t *testing.T) {
	e := &Engine{log: &timedLog{}, fsm: &fsm{}, room: &room{}, opts: Options{StallTimeout: time.Hour}}
	longAgo := int64(-2 * time.Hour)
	e.fsm.timer.began.Store(longAgo)
	e.tablesWritten.began.Store(longAgo)
	require.Greater(t, e.stalled().lasts, time.Hour)

	table, err := progressFS{vfs.NewMem(), &e.tablesWritten}.Create("1.sst", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = table.Write([]byte("rows"))
	require.NoError(t, err)
	require.Less(t, e.stalled().lasts, time.Hour)

	e.room.lack.begin()
	require.Greater(t, e.stalled().lasts, time.Hour, "a full disk is no load")
}
