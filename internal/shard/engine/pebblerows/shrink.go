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
	// For a table whose values are mostly in blob files, it is sampleRows rows, since their values need not be read.
	sampleRows = 1 << 15
	// liveTables is after how many of those a pass ends.
	liveTables = 8
)

// Shrinker compacts tables whose rows have been deleted. It reads them first, so it never rewrites a live backlog on an estimate.
type Shrinker struct {
	// flushes is their number after the last call. clean is the position at which a pass has found nothing.
	flushes int64
	clean   uint64
}

// Shrink makes a pass if the data files have at least worth bytes, and writes have not caused a flush since the last call. position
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
	if m := db.Metrics(); position == s.clean || DataBytes(m) < uint64(worth) || m.Snapshots.Count > 0 {
		return nil
	}
	var tables []dataFile
	err := withFiles(db, func(files []dataFile) error {
		tables = slices.DeleteFunc(files, func(f dataFile) bool { return IsBlobFile(f.name) || f.size+f.referred < 4*sampleBytes })
		return nil
	})
	rand.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	live := 0
	found := false
	for i := 0; i < len(tables) && live < liveTables && err == nil; i++ {
		from, to := tables[i].first, append(slices.Clone(tables[i].last), 0)
		var dead bool
		if dead, err = worthCompacting(ctx, db, from, to, tables[i]); dead {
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

// worthCompacting reports whether enough rows of a table are deleted. It has the keys in [from, to).
func worthCompacting(ctx context.Context, db *pebble.DB, from, to []byte, table dataFile) (bool, error) {
	rows, err := db.NewIterWithContext(ctx, &pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return false, err
	}
	inBlobs := table.referred > table.size
	enough := uint64(sampleBytes)
	if inBlobs {
		enough = table.referred - table.referred/8 // Its compaction is cheap, since the values stay where they are.
	}
	var live uint64
	more := rows.First()
	for n := 0; more && live < enough && n < sampleRows; n++ {
		value := rows.LazyValue()
		live += uint64(len(rows.Key()) + value.Len())
		more = rows.Next()
	}
	read := rows.Stats().InternalStats
	if err := cmp.Or(rows.Close(), ctx.Err()); err != nil {
		return false, err
	}
	if inBlobs {
		return !more && live < enough, nil
	}
	// The reader has passed half the table's size in deleted rows before it found many live ones.
	return read.BlockBytes >= table.size/2 && read.KeyBytes+read.ValueBytes > 4*live, nil
}
