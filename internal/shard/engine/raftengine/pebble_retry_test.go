package raftengine

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestCompaction_thatCannotReadItsTablesIsRepeatedAtMostOnceATick(t *testing.T) {
	var failures atomic.Int64
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			return syscall.EIO
		}
		return nil
	}))
	e := &Engine{opts: Options{Logger: testLogger(t)}}
	r := &rows{}
	r.retired.Store(true)
	report := e.pebbleEvents(r).BackgroundError
	o := &pebble.Options{FS: disk, Logger: quiet{}, L0CompactionThreshold: 6, DisableTableStats: true, EventListener: &pebble.EventListener{
		BackgroundError: func(err error) {
			failures.Add(1)
			report(err)
		},
	}}
	db, err := pebble.Open("", o)
	require.NoError(t, err)
	defer db.Close()

	began := time.Now()
	for range 4 {
		require.NoError(t, db.Set([]byte("key"), nil, pebble.NoSync))
		require.NoError(t, db.Flush())
	}
	await.True(t, "the compaction is repeated", func() bool { return failures.Load() > 3 })
	require.LessOrEqual(t, failures.Load(), int64(time.Since(began)/tickEvery)+2)
}
