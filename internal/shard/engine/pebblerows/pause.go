package pebblerows

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// failurePause is the time between two attempts to write a table.
const failurePause = 100 * time.Millisecond

// pauseAfterFailures returns options with which Pebble does not repeat a failed flush or compaction at once. On a broken or
// full disk, it would create thousands of files a second until the engine has stopped.
func pauseAfterFailures(o *pebble.Options) *pebble.Options {
	fs := &pausingFS{FS: o.FS}
	o = o.Clone()
	o.FS = fs
	o.AddEventListener(pebble.EventListener{BackgroundError: func(err error) {
		if !errors.Is(err, pebble.ErrCancelledCompaction) && !errors.Is(err, vfs.ErrUnsupported) {
			fs.failed.Store(true)
		}
	}})
	return o
}

// pausingFS pauses in Create, because Pebble holds its lock while it reports the failure.
type pausingFS struct {
	vfs.FS
	failed atomic.Bool
}

func (p *pausingFS) Unwrap() vfs.FS { return p.FS }

func (p *pausingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") && p.failed.Swap(false) {
		time.Sleep(failurePause)
	}
	return p.FS.Create(name, category)
}
