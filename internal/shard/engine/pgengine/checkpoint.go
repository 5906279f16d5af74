package pgengine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// The body of a checkpoint has the name and the content of each of Pebble's files. For a table, the content is the number of
// its file in the database and its size, in 8 bytes each.

const (
	rowsDir, copyDir = "rows", "copy"
	// maxManifestBytes makes Pebble begin a new manifest early, because each checkpoint has a copy.
	maxManifestBytes = 64 << 10
	// Each flush causes compactions, which the database has to store. So rows wait in memory for Options.CheckpointBytes,
	// or this many times Options.Silence.
	flushAfter = 150
	// A checkpoint without a flush lets go of the tables that were compacted. It is considered that often.
	checkpointAfter = 2
	// commandOverhead is about how many bytes a command takes besides its arguments.
	commandOverhead = 64
)

// checkpoints is what a term knows about them.
type checkpoints struct {
	// flushed counts the commands that are certainly in tables, and unflushedBytes the size of the others.
	flushed, unflushedBytes atomic.Int64
	flushDue                chan struct{}
	// deadJournal and deadChunks are about how many bytes were deleted since the last vacuum.
	deadJournal, deadChunks atomic.Int64

	// saved has the sizes of the files of the last one.
	saved atomic.Pointer[map[int64]int64]

	// saving is held while one is saved, and guards the rest.
	saving chan struct{}
	// from is the first entry that the tables may lack, and pruned the first that has not been deleted.
	from, pruned int64
	attempts     int64
}

func (t *term) isSaved(file int64) bool {
	_, ok := (*t.saved.Load())[file]
	return ok
}

func (t *term) countBytes(args int64) {
	if t.unflushedBytes.Add(args+commandOverhead) >= t.e.opts.CheckpointBytes {
		signal(t.flushDue)
	}
}

// openCheckpoint opens the rows of the checkpoint.
func (t *term) openCheckpoint() error {
	e := t.e
	var c pgdb.Checkpoint
	var present []int64
	err := t.persist(t.ctx, func(ctx context.Context) (err error) {
		if c, err = e.db.Checkpoint(ctx); err == nil {
			present, err = e.db.Files(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	files, err := unseal(c.Body)
	if err != nil {
		return fmt.Errorf("its checkpoint: %w", err)
	}
	t.fs, t.from = newTableFS(t), c.From
	t.saved.Store(&map[int64]int64{})
	// Those that the checkpoint does not name were left by earlier masters, and go with the other garbage.
	for _, file := range present {
		t.fs.setSize(file, 0)
	}
	t.fs.changed.Store(true)
	if err := t.fs.MkdirAll(rowsDir, 0o700); err != nil {
		return err
	}
	for _, f := range files {
		if err := t.restoreFile(t.fs.PathJoin(rowsDir, string(f.first)), f.second, present); err != nil {
			return err
		}
	}
	o := t.pebbleOptions(e.opts.CacheBytes, e.opts.MemTableBytes)
	o.ErrorIfNotExists = c.Body != nil
	t.rows, err = pebblerows.Open(rowsDir, o)
	return err
}

func (t *term) pebbleOptions(cacheBytes int64, memTableBytes uint64) *pebble.Options {
	o := pebblerows.Options(cacheBytes, memTableBytes)
	o.FS, o.Logger, o.MaxManifestFileSize = t.fs, pebblerows.NoLog{}, maxManifestBytes
	// Pebble holds its lock during these calls.
	o.EventListener = &pebble.EventListener{
		BackgroundError: func(err error) {
			if !errors.Is(err, pebble.ErrCancelledCompaction) && !errors.Is(err, vfs.ErrUnsupported) {
				t.fault(fmt.Errorf("rows: %w", err))
			}
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) { t.fault(fmt.Errorf("%w: %w", errDamaged, info.Details)) },
	}
	return o
}

func (t *term) restoreFile(name string, content []byte, present []int64) error {
	if !isTable(name) {
		return t.fs.put(name, content)
	}
	if len(content) != 16 {
		return fmt.Errorf("%w: its checkpoint has %d bytes for %s", errDamaged, len(content), name)
	}
	file, size := int64(binary.BigEndian.Uint64(content)), int64(binary.BigEndian.Uint64(content[8:]))
	if _, ok := slices.BinarySearch(present, file); !ok {
		return fmt.Errorf("%w: file %d has no chunks", pgdb.ErrMissing, file)
	}
	(*t.saved.Load())[file] = size
	return t.fs.link(name, file, size)
}

// takeCheckpoints runs until the term ends.
func (t *term) takeCheckpoints() {
	silence := t.e.opts.Silence
	tick := time.NewTicker(checkpointAfter * silence)
	defer tick.Stop()
	for flushedAt := time.Now(); ; {
		flush := false
		select {
		case <-t.flushDue:
			flush = true
		case <-tick.C:
			if flush = time.Since(flushedAt) >= flushAfter*silence; !flush && !t.fs.changed.Load() {
				continue
			}
		case <-t.ctx.Done():
			return
		}
		if flush {
			flushedAt = time.Now()
		}
		if err := t.checkpoint(t.ctx, flush); err != nil {
			t.fault(fmt.Errorf("cannot save a checkpoint: %w", err))
		}
	}
}

// checkpoint saves one, and deletes what is then no longer needed. With flush, it includes all commands so far.
func (t *term) checkpoint(ctx context.Context, flush bool) error {
	select {
	case t.saving <- struct{}{}:
		defer func() { <-t.saving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !t.views.Enter() {
		return errNoRows
	}
	defer t.views.Leave()
	if primed, err := pebblerows.PrimeCheckpoint(t.rows); err != nil {
		return err
	} else if flush || primed {
		if err := t.flush(ctx); err != nil {
			return err
		}
	}
	t.attempts++
	c, db := pgdb.Checkpoint{ID: t.first.Term<<32 + t.attempts, From: t.from}, t.e.db
	t.fs.changed.Store(false)
	files, err := t.copyRows(&c)
	if err != nil {
		return err
	}
	added, chunks := []int64{}, 0
	for file, size := range files {
		if !t.isSaved(file) {
			added, chunks = append(added, file), chunks+chunksOf(size)
		}
	}
	if err := t.persist(ctx, func(ctx context.Context) error {
		return db.SaveCheckpoint(ctx, c, t.lastConfirmed(), added, int64(chunks))
	}); err != nil {
		return err
	}
	t.saved.Store(&files)
	t.e.metrics.checkpoints.Inc()
	return t.collect(ctx, c)
}

func (t *term) flush(ctx context.Context) error {
	seq, commands, bytes := t.visibleSeq.Load(), t.visible.Load(), t.unflushedBytes.Swap(0)
	select {
	case <-t.flushDue:
	default:
	}
	done, err := t.rows.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	t.from = seq
	t.flushed.Store(commands)
	t.deadJournal.Add(bytes + 1)
	return nil
}

// copyRows sets the body of a checkpoint, and returns its files with their sizes.
func (t *term) copyRows(c *pgdb.Checkpoint) (files map[int64]int64, err error) {
	defer func() { err = errors.Join(err, t.fs.RemoveAll(copyDir)) }()
	if err := t.rows.Checkpoint(copyDir); err != nil {
		return nil, err
	}
	names, err := t.fs.List(copyDir)
	if err != nil {
		return nil, err
	}
	var fields []byte
	files = map[int64]int64{}
	for _, name := range names {
		path := t.fs.PathJoin(copyDir, name)
		content, err := t.fs.get(path)
		if err != nil {
			return nil, err
		}
		if isTable(name) {
			info, err := t.fs.Stat(path)
			if err != nil {
				return nil, err
			}
			files[int64(binary.BigEndian.Uint64(content))] = info.Size()
			content = binary.BigEndian.AppendUint64(content, uint64(info.Size()))
		}
		fields = appendField(appendField(fields, []byte(name)), content)
	}
	c.Body = seal(nil, fields)
	return files, t.checkCopy()
}

// checkCopy opens the copy as the next master would. It is about to replace the only other one.
func (t *term) checkCopy() error {
	o := t.pebbleOptions(1<<20, 1<<20)
	o.ReadOnly = true
	rows, err := pebble.Open(copyDir, o)
	if err != nil {
		return err
	}
	r := pebblerows.NewReader(rows, false)
	commands, _, err := readPosition(r)
	if err = errors.Join(err, r.Close(), rows.Close()); err == nil && commands < t.flushed.Load() {
		err = fmt.Errorf("it has %d of %d commands", commands, t.flushed.Load())
	}
	return err
}

// collect deletes the entries that a checkpoint includes, and the files that neither it nor a reader needs.
func (t *term) collect(ctx context.Context, c pgdb.Checkpoint) error {
	db, writer := t.e.db, t.first.Writer
	if c.From > t.pruned {
		if err := t.persist(ctx, func(ctx context.Context) error { return db.Prune(ctx, writer, c, t.pruned) }); err != nil {
			return err
		}
		t.pruned = c.From
	}
	// A file that is created after this line is no candidate.
	candidates := t.fs.files()
	used, err := t.fs.tables(rowsDir)
	if err != nil {
		return err
	}
	for _, file := range candidates {
		if t.isSaved(file) || used[file] != "" {
			continue
		}
		err := t.persist(ctx, func(ctx context.Context) error {
			bytes, err := db.DeleteFile(ctx, writer, c.ID, file)
			t.deadChunks.Add(bytes)
			return err
		})
		if err != nil {
			return err
		}
		t.fs.forget(file)
	}
	return nil
}
