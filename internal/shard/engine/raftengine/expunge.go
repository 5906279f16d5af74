package raftengine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// keptEntries is how many entries follow the last one that a truncation can drop.
const keptEntries = minTrailing + trailing

// This fails to compile if padding would not do.
const _ = uint(engine.PaddingCommands - keptEntries - 1)

// Expunge implements engine.Expunger.
func (e *Engine) Expunge(ctx context.Context, step func(engine.ExpungeStep)) error {
	if e.opts.Memory {
		return nil
	}
	if e.ail.part != partAll || exists(e.fs, e.fs.PathJoin(e.dir, quarantineDir)) {
		return &shard.Error{Code: shard.StoreFailed, Reason: "it has damaged data, which stays until it has been rebuilt"}
	}
	cut, err := e.wal.Cut()
	if err != nil {
		return err
	}
	e.log.expunged.Store(cut.Last)
	if err := e.expungeRows(ctx, step); err != nil {
		return err
	}
	// A snapshot that is asked for at a later entry has only the new tables.
	clean := e.fsm.applied.Load() + 1
	step(engine.AwaitEntries)
	enough := func() (bool, error) { return e.fsm.applied.Load() >= max(clean, cut.Last+keptEntries+1), e.failure() }
	if err := pebblerows.Await(ctx, enough); err != nil {
		return err
	}
	step(engine.DropFiles)
	// The log is kept for members that lag or are being rebuilt, and only a snapshot truncates it.
	for pause := pace.Doubling(time.Second, time.Minute); ; {
		if err := e.snapshot(); err != nil {
			return err
		}
		oldLog, logErr := e.wal.HasFilesBefore(cut)
		oldSnapshot, snapshotErr := e.snaps.hasFilesBefore(clean)
		if err := errors.Join(logErr, snapshotErr); err != nil {
			return err
		}
		if !oldLog && !oldSnapshot {
			return e.waitOld(ctx)
		}
		if !pause.Sleep(ctx) {
			return ctx.Err()
		}
	}
}

func (e *Engine) expungeRows(ctx context.Context, step func(engine.ExpungeStep)) error {
	rows := e.enter()
	if rows == nil {
		return errClosed()
	}
	defer rows.views.Leave()
	return pebblerows.Expunger{DB: rows.db, FS: e.fs, Dir: rows.dir, Step: step, HasRoom: e.room.mayBeginTable}.Run(ctx)
}

// hasFilesBefore reports whether anything but complete snapshots from an index on is left.
func (s *snapshotStore) hasFilesBefore(index uint64) (bool, error) {
	names, err := s.fs.List(s.dir)
	return slices.ContainsFunc(names, func(name string) bool {
		var at, term uint64
		_, err := fmt.Sscanf(name, "%d-%d", &at, &term)
		return err != nil || at < index
	}), err
}
