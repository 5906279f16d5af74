package pgengine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// verifyBytes is how much one call of VerifyFiles reads, or up to one table more.
const verifyBytes = 64 << 20

// VerifyFiles verifies the tables of the checkpoint, from the newest to the oldest. Only the master does. There is no other copy
// to repair them from, so damage stays a warning.
func (e *Engine) VerifyFiles(ctx context.Context, from, rate uint64) (v engine.Verified, err error) {
	t := e.serving()
	if t == nil {
		return v, nil
	}
	paths, err := t.fs.tables(rowsDir)
	if err != nil {
		return v, err
	}
	began, read := time.Now(), 0
	throttle := func(bytes int) error {
		if read += bytes; rate > 0 {
			pace.Sleep(ctx, time.Duration(float64(read)/float64(rate)*float64(time.Second))-time.Since(began))
		}
		return ctx.Err()
	}
	for _, file := range slices.Backward(slices.Sorted(maps.Keys(paths))) {
		switch {
		case from > 0 && uint64(file) > from, !t.isSaved(file):
			continue
		case read >= verifyBytes:
			return engine.Verified{Next: uint64(file)}, nil
		}
		f, err := t.fs.table(paths[file])
		if err == nil {
			f.uncached = new(atomic.Pointer[extent])
			err = pebblerows.VerifyTable(f, throttle)
		}
		switch {
		case err == nil, errors.Is(err, os.ErrNotExist), !t.isSaved(file): // It has been compacted meanwhile.
		case t.ctx.Err() == nil && (pebble.IsCorruptionError(err) || errors.Is(err, pgdb.ErrMissing)):
			v.RowsDamage = fmt.Sprintf("file %d in %s is damaged: %.200s", file, e.db, err)
			t.damage.Store(&v.RowsDamage)
			return v, nil
		default:
			return v, err
		}
	}
	return v, nil
}
