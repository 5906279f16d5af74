package pgengine

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// Expunge implements engine.Expunger. It deletes the rows of the database that have the data. When their space is overwritten is
// up to PostgreSQL.
func (e *Engine) Expunge(ctx context.Context, step func(engine.ExpungeStep)) error {
	t := e.serving()
	if t == nil || !t.views.Enter() {
		return &shard.Error{Code: shard.NonMaster, Reason: "only the master has the rows"}
	}
	defer t.views.Leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	x := pebblerows.Expunger{DB: t.rows, FS: t.fs, Dir: rowsDir, Step: step, HasRoom: func() bool { return true }}
	if err := x.Run(ctx); err != nil {
		return err
	}
	step(engine.DropFiles)
	// A checkpoint leaves the last entry of the journal, so this adds one that is empty.
	if err := e.ReadBarrier(ctx); err != nil {
		return err
	}
	return t.checkpoint(ctx, true)
}
