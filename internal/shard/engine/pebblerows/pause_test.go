package pebblerows

import (
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// brokenFS refuses the first tables, and notes when each was tried.
type brokenFS struct {
	vfs.FS
	cause error
	mu    sync.Mutex
	tried []time.Time
}

func (b *brokenFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if strings.HasSuffix(name, ".sst") {
		b.tried = append(b.tried, time.Now())
		if len(b.tried) < 3 {
			return nil, b.cause
		}
	}
	return b.FS.Create(name, category)
}

// A slow machine only makes the pauses longer.
func TestOpen_pausesBetweenFlushesThatFail(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		fs := &brokenFS{FS: vfs.NewMem(), cause: cause}
		o := Options(1<<20, 1<<20)
		o.FS = fs
		o.Logger = NoLog{}
		db, err := Open("rows", o)
		require.NoError(t, err)
		require.NoError(t, db.Set([]byte("k"), nil, pebble.NoSync))
		require.NoError(t, db.Flush())
		require.NoError(t, db.Close())
		require.Len(t, fs.tried, 3)
		require.GreaterOrEqual(t, fs.tried[2].Sub(fs.tried[0]), 2*failurePause)
	}
}
