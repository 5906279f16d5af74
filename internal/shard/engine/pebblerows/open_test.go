package pebblerows

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestOpen_leavesCompactionsThatAreDueForLater(t *testing.T) {
	disk := vfs.NewMem()
	db, err := pebble.Open("rows", &pebble.Options{FS: disk, DisableWAL: true, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	for range 8 {
		require.NoError(t, db.Set([]byte("key"), nil, pebble.NoSync))
		require.NoError(t, db.Flush())
	}
	require.NoError(t, db.Close())

	// A compaction cannot end before the test allows it, so Open would never return if it waited for one.
	allowed := make(chan struct{})
	var compacted atomic.Bool
	slow := heldTables{disk, allowed}
	events := &pebble.EventListener{CompactionEnd: func(pebble.CompactionInfo) { compacted.Store(true) }}
	var opened atomic.Bool
	go func() {
		defer opened.Store(true)
		db, err = Open("rows", &pebble.Options{FS: slow, DisableWAL: true, EventListener: events})
	}()
	await.True(t, "the rows are open", opened.Load)
	require.NoError(t, err)
	close(allowed)
	await.True(t, "the compaction follows", compacted.Load)
	require.NoError(t, db.Close())
}

// heldTables creates no table until allowed is closed.
type heldTables struct {
	vfs.FS
	allowed <-chan struct{}
}

func (h heldTables) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		<-h.allowed
	}
	return h.FS.Create(name, category)
}

func TestPrimeCheckpoint_makesOneOfUnchangedRowsComplete(t *testing.T) {
	open := func(disk vfs.FS, dir string) *pebble.DB {
		o := Options(1<<20, 1<<20)
		o.FS, o.Logger = disk, NoLog{}
		db, err := Open(dir, o)
		require.NoError(t, err)
		return db
	}
	disk := vfs.NewMem()
	db := open(disk, "rows")
	require.NoError(t, db.Set([]byte("key"), nil, pebble.NoSync))
	require.NoError(t, errors.Join(db.Flush(), db.Close()))

	db = open(disk, "rows")
	flush, err := PrimeCheckpoint(db)
	require.True(t, flush)
	require.NoError(t, errors.Join(err, db.Flush(), db.Checkpoint("copy"), db.Close()))

	db = open(disk, "copy")
	r := NewReader(db, false)
	_, found, _ := r.Get([]byte("key"))
	require.NoError(t, errors.Join(r.Close(), db.Close()))
	require.True(t, found)
}
