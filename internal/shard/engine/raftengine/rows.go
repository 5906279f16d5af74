package raftengine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// rows is the Pebble store with the rows. An engine has one at a time. It gets another one when it
// installs a snapshot from another member.
type rows struct {
	db  *pebble.DB
	dir string
	// views counts the readers.
	views pebblerows.UseCount
	// retired is set when another store has replaced this one. gone is closed when this one has
	// then been closed and removed.
	retired atomic.Bool
	gone    chan struct{}
}

// openRows opens the rows in a directory.
func (e *Engine) openRows(dir string) (*rows, error) {
	r := &rows{dir: dir, gone: make(chan struct{})}
	var err error
	o := e.pebbleOptions(compactionFS{writtenFS{e.fs, &e.metrics.written}, e.room}, r)
	e.room.fitTables(o)
	o.AddEventListener(pebble.EventListener{CompactionEnd: e.room.compactionEnded})
	r.db, err = pebblerows.Open(dir, o)
	if err != nil {
		return nil, &shard.Error{Code: shard.StoreFailed, Reason: "the rows in " + dir + " cannot be opened", Err: rowsDamage(e.fs, dir, err)}
	}
	return r, nil
}

// checkDirectory fails the engine if the directory of the rows was deleted or moved away. Reads would
// go on working for a long time, because the tables are open; only the next attempt to write one
// would fail.
func (e *Engine) checkDirectory(r *rows) error {
	if _, err := e.fs.Stat(r.dir); !errors.Is(err, fs.ErrNotExist) || r.retired.Load() || e.closing.Load() {
		return nil
	}
	err := fmt.Errorf("the directory %s was deleted or moved while the server was running; the rows will be rebuilt from the latest snapshot and the log on restart", r.dir)
	e.fail(err)
	return err
}

// enter returns the rows for reading. The caller must leave their views afterwards. It returns nil
// when the engine is closed.
func (e *Engine) enter() *rows {
	for {
		r := e.rows.Load()
		if r.views.Enter() {
			return r
		}
		// Between the two steps above the rows may have been replaced. replaceRows stores the new
		// ones before it closes the old ones, so if these are closed and still current, the engine
		// itself is closing.
		if e.rows.Load() == r {
			return nil
		}
	}
}

// flushPause is how long a flush that waits for disk space waits at first before newer rows join
// it.
const flushPause = time.Second

// flush writes all rows in memory to tables. On a full disk Pebble repeats that until there is
// space. Rows that were deleted in the meantime need no space, provided that they are flushed
// together with their deletions. So the flush is asked for again, to include the newer deletions.
func (e *Engine) flush(r *rows) error {
	at := e.fsm.applied.Load()
	done, err := r.db.AsyncFlush()
	tick := time.NewTicker(lookAtRoom)
	defer tick.Stop()
	for since, pause := time.Now(), flushPause; err == nil; {
		select {
		case <-done:
			return nil
		case <-tick.C:
		}
		now := e.fsm.applied.Load()
		switch {
		case e.closing.Load() || e.failure() != nil:
			return errClosed()
		case !e.DiskFull() || now == at || time.Since(since) < pause || r.db.Metrics().MemTable.Size > 2*e.opts.MemTableBytes:
			// Each request starts a new memtable. Their number is limited, and at the limit Pebble
			// would stop all writes, including the deletions that could make room.
			continue
		}
		at, since, pause = now, time.Now(), 2*pause
		done, err = r.db.AsyncFlush()
	}
	return err
}

// replaceRows replaces the rows. The old ones are closed and removed when their last reader has
// left.
func (e *Engine) replaceRows(with *rows) {
	// First the new rows, then the end of the old ones: a reader that is turned away there must
	// find the new ones here. See enter.
	old := e.rows.Swap(with)
	old.retired.Store(true)
	old.views.Close()
	e.oldMu.Lock()
	e.old = append(e.old, old)
	e.oldMu.Unlock()
	go func() {
		defer close(old.gone)
		_ = old.views.Wait(context.Background())
		err := errors.Join(old.db.Close(), e.fs.RemoveAll(old.dir))
		if err != nil {
			e.opts.Logger.Warn("cannot remove obsolete rows; will retry on restart", "directory", old.dir, "error", err)
		}
	}()
}

// waitOld waits until rows that were replaced are closed.
func (e *Engine) waitOld(ctx context.Context) error {
	e.oldMu.Lock()
	old := e.old
	e.oldMu.Unlock()
	for _, r := range old {
		select {
		case <-r.gone:
		case <-ctx.Done():
			return fmt.Errorf("views of the store are still open: %w", ctx.Err())
		}
	}
	return nil
}
