package pebblerows

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble compacts as it is written to. When a backlog has been drained and writes stop, a few small tombstones can stay above
// many large rows for good.

const (
	// A table is taken to be in use once sampleBytes of live rows were read from its range.
	sampleBytes = 256 << 10
	// liveTables is after how many of those a pass ends.
	liveTables = 8
)

// Shrinker compacts tables whose rows have been deleted. It reads them first, so it never rewrites a live backlog on an estimate.
type Shrinker struct {
	// flushes is their number after the last call. clean is the position at which a pass has found nothing.
	flushes int64
	clean   uint64
}

// Shrink makes a pass if the tables have at least worth bytes, and writes have not caused a flush since the last call. position
// must change with every write.
func (s *Shrinker) Shrink(ctx context.Context, db *pebble.DB, position uint64, worth int64) error {
	defer func() { s.flushes = db.Metrics().Flush.Count }()
	if db.Metrics().Flush.Count != s.flushes {
		return nil
	}
	return s.ShrinkNow(ctx, db, position, worth)
}

// ShrinkNow is Shrink for a store that cannot wait for its writes to stop.
func (s *Shrinker) ShrinkNow(ctx context.Context, db *pebble.DB, position uint64, worth int64) error {
	// A snapshot may keep the rows alive.
	if m := db.Metrics(); position == s.clean || m.Total().TablesSize < worth || m.Snapshots.Count > 0 {
		return nil
	}
	levels, err := db.SSTables()
	tables := slices.DeleteFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Size < 4*sampleBytes })
	rand.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	live := 0
	found := false
	for i := 0; i < len(tables) && live < liveTables && err == nil; i++ {
		from, to := keyRange(tables[i])
		var dead bool
		if dead, err = mostlyDead(ctx, db, from, to, tables[i].Size); dead {
			found = true
			err = db.Compact(ctx, from, to, false)
		} else {
			live++
		}
	}
	if err == nil && !found {
		s.clean = position
	}
	return err
}

// mostlyDead reports whether the range of a table has few live rows, or a reader passes half the table's size in deleted rows before
// it finds many. A reader skips deleted ranges without counting them.
func mostlyDead(ctx context.Context, db *pebble.DB, from, to []byte, size uint64) (bool, error) {
	rows, err := db.NewIterWithContext(ctx, &pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return false, err
	}
	var live uint64
	for ok := rows.First(); ok; ok = live < sampleBytes && rows.Next() {
		live += uint64(len(rows.Key()) + len(rows.Value()))
	}
	read := rows.Stats().InternalStats
	if err := cmp.Or(rows.Close(), ctx.Err()); err != nil {
		return false, err
	}
	return live < sampleBytes || (read.BlockBytes >= size/2 && read.KeyBytes+read.ValueBytes > 4*live), nil
}
