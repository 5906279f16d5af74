package pgengine

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// These are multiples of Options.Silence.
const (
	// Vacuuming pauses once a pin has lasted for pinPause, because it would read the same pages again and again in vain.
	pinPause = 5
	pinAlert = 30
	// smallEvery is how often the small tables are vacuumed.
	smallEvery = 30
	// shrinkEvery is how often files are looked for whose rows have been deleted.
	shrinkEvery = 5
	// maxShrinkPause is the longest pause between attempts to shrink the tables.
	maxShrinkPause = 30
)

// pin is the oldest one, with how long it has been seen.
type pin struct {
	pgdb.Pin
	held time.Duration
}

// sweeper is the state of the goroutine that vacuums. Autovacuum comes once a minute at best, and a busy queue passes a gigabyte
// through its tables in that time.
type sweeper struct {
	t                          *term
	xid                        string
	pinnedAt, smallAt, retryAt time.Time
	shrinkPause                pace.Pause
}

// shrinkRows gets deleted rows out of the files when there are too few writes to do that.
func (t *term) shrinkRows() {
	var s pebblerows.Shrinker
	for pace.Sleep(t.ctx, shrinkEvery*t.e.opts.Silence) {
		if err := s.Shrink(t.ctx, t.rows, uint64(t.visible.Load()), t.e.opts.CheckpointBytes); err != nil && t.ctx.Err() == nil {
			t.e.warnings.Warn("cannot compact the rows", "error", err)
		}
	}
}

func (t *term) vacuum() {
	s := sweeper{t: t, shrinkPause: pace.Doubling(t.e.opts.Silence/2, maxShrinkPause*t.e.opts.Silence)}
	for pace.Sleep(t.ctx, t.e.opts.Silence) {
		if err := s.sweep(t.ctx); err != nil && t.ctx.Err() == nil {
			t.e.metrics.errors.Inc()
			t.e.warnings.Warn("cannot vacuum the tables", "error", t.e.db.Explain(err))
		}
	}
}

func (s *sweeper) sweep(ctx context.Context) error {
	t, db, o := s.t, s.t.e.db, &s.t.e.opts
	brief, cancel := context.WithTimeout(ctx, upkeepTimeoutFactor*o.Silence)
	defer cancel()
	sizes, err := db.Sizes(brief)
	if err != nil {
		return err
	}
	t.e.metrics.bytes.Set(float64(sizes.Total))
	oldest, err := db.OldestPin(brief)
	if err != nil {
		return err
	}
	now := time.Now()
	if oldest.XID != s.xid || oldest.XID == "" {
		s.xid, s.pinnedAt = oldest.XID, now
	}
	if held := now.Sub(s.pinnedAt); held >= pinPause*o.Silence {
		t.pinned.Store(&pin{oldest, held})
		s.retryAt = time.Time{}
		s.shrinkPause.Reset()
		return nil
	}
	t.pinned.Store(nil)
	// Tables keep room for a few checkpoints, because shrinking holds up writes.
	slack, live := 4*o.CheckpointBytes, t.fs.bytes.Load()
	journal, chunks := sizes.Journal > slack+2*t.unflushedBytes.Load(), sizes.Chunks > slack+2*live
	if !journal && !chunks {
		s.shrinkPause.Reset()
	} else if now.After(s.retryAt) {
		err = s.shrink(ctx, journal, chunks)
		s.retryAt = time.Now().Add(s.shrinkPause.Next())
	}
	if t.deadJournal.Swap(0) > 0 {
		err = errors.Join(err, db.Vacuum(ctx, pgdb.JournalTable, false))
	}
	// Each time, the whole index is read.
	if t.deadChunks.Load() > live/20 {
		t.deadChunks.Store(0)
		err = errors.Join(err, db.Vacuum(ctx, pgdb.ChunksTable, false))
	}
	if now.Sub(s.smallAt) >= smallEvery*o.Silence {
		s.smallAt = now
		err = errors.Join(err, db.Vacuum(ctx, pgdb.SmallTables, true))
	}
	return err
}

// shrink returns space to the file system, which works only at the end of a table. The first vacuum frees the front, to which new
// entries then go by themselves, and chunks are moved.
func (s *sweeper) shrink(ctx context.Context, journal, chunks bool) (err error) {
	t, db := s.t, s.t.e.db
	if journal {
		err = db.Vacuum(ctx, pgdb.JournalTable, true)
	}
	if chunks && err == nil {
		err = db.Vacuum(ctx, pgdb.ChunksTable, true)
		end := t.fs.bytes.Load() * 3 / 2 / pgdb.PageBytes
		for _, file := range t.fs.files() {
			err = cmp.Or(err, db.MoveForward(ctx, t.first.Writer, file, end))
		}
		err = cmp.Or(err, db.Vacuum(ctx, pgdb.ChunksTable, true))
	}
	if journal && err == nil {
		err = cmp.Or(t.checkpoint(ctx, true), db.Vacuum(ctx, pgdb.JournalTable, true))
	}
	return err
}
