package pebblerows

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Pebble has no call that removes deleted rows from its files. They can be in four places:
//
//   - tables above the last level, and those that they overlap;
//   - tables of the last level that were moved there unread, or were written while a snapshot was open;
//   - tables that an iterator still uses;
//   - manifests, which have the first and the last key of every table that there has been.

// expungePause is how often Expunge looks whether a wait is over.
const expungePause = 100 * time.Millisecond

// Expunger removes deleted rows from the files of a store that Open has opened. Commands may be applied meanwhile.
type Expunger struct {
	DB  *pebble.DB
	FS  vfs.FS
	Dir string
	// Step is as in engine.Expunger.
	Step func(engine.ExpungeStep)
	// HasRoom reports whether a compaction may begin.
	HasRoom func() bool
}

// Run removes what was deleted or overwritten before the call.
func (x Expunger) Run(ctx context.Context) error {
	x.Step(engine.AwaitReaders)
	if err := x.awaitSnapshots(ctx); err != nil {
		return err
	}
	x.Step(engine.RewriteTables)
	if err := x.flush(ctx); err != nil {
		return err
	}
	last := len(x.DB.Metrics().Levels) - 1
	for level := range last {
		if err := x.pushDown(ctx, level); err != nil {
			return err
		}
	}
	if err := x.rewrite(ctx, last); err != nil {
		return err
	}
	if err := x.replaceManifests(ctx); err != nil {
		return err
	}
	x.Step(engine.AwaitReaders)
	return x.awaitReplacedTables(ctx)
}

// Await returns once done reports true, or fails.
func Await(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !pace.Sleep(ctx, expungePause) {
			return ctx.Err()
		}
	}
}

// awaitSnapshots waits for the snapshots that are open now, because compactions keep what they can see.
func (x Expunger) awaitSnapshots(ctx context.Context) error {
	b := x.DB.NewBatch()
	defer b.Close()
	if err := errors.Join(b.Delete(unusedKey, nil), b.Commit(pebble.NoSync)); err != nil {
		return err
	}
	now := b.SeqNum()
	return Await(ctx, func() (bool, error) {
		open := x.DB.Metrics().Snapshots
		return open.Count == 0 || open.EarliestSeqNum > now, nil
	})
}

func (x Expunger) flush(ctx context.Context) error {
	done, err := x.DB.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// compact leaves the disk and the processor to others for a third of the time.
func (x Expunger) compact(ctx context.Context, from, to []byte) error {
	if err := Await(ctx, func() (bool, error) { return x.HasRoom(), nil }); err != nil {
		return err
	}
	began := time.Now()
	err := x.DB.Compact(ctx, from, to, false)
	pace.Sleep(ctx, time.Since(began)/2)
	return cmp.Or(err, ctx.Err())
}

// keyRange returns a range that includes all keys of a table.
func keyRange(t pebble.SSTableInfo) (from, to []byte) {
	return t.Smallest.UserKey, append(slices.Clone(t.Largest.UserKey), 0)
}

// pushDown moves the rows that a level has now to lower ones. It goes table by table, so that little space is needed.
func (x Expunger) pushDown(ctx context.Context, level int) error {
	levels, err := x.DB.SSTables()
	if err != nil {
		return err
	}
	for _, t := range levels[level] {
		from, to := keyRange(t)
		now, err := x.DB.SSTables(pebble.WithKeyRangeFilter(from, to))
		if err != nil {
			return err
		}
		// An earlier compaction may have taken the rows along, or have left them in another table of this level.
		if !slices.ContainsFunc(now[level], func(other pebble.SSTableInfo) bool { return other.SmallestSeqNum <= t.LargestSeqNum }) {
			continue
		}
		if err := x.compact(ctx, from, to); err != nil {
			return err
		}
	}
	return nil
}

// rewrite compacts the tables of the last level that have more than live rows.
func (x Expunger) rewrite(ctx context.Context, last int) error {
	levels, err := x.DB.SSTables(pebble.WithProperties())
	if err != nil {
		return err
	}
	for _, t := range levels[last] {
		if !t.Virtual && t.Properties.NumDeletions == 0 && t.Properties.SnapshotPinnedKeys == 0 {
			continue
		}
		// Pebble compacts that level only with something from above. The store has no range keys, so this deletes nothing.
		from, to := keyRange(t)
		if err := x.DB.RangeKeyDelete(from, to, pebble.NoSync); err != nil {
			return err
		}
		if err := x.compact(ctx, from, to); err != nil {
			return err
		}
		now, err := x.DB.SSTables(pebble.WithKeyRangeFilter(from, to))
		if err != nil {
			return err
		}
		if slices.ContainsFunc(now[last], func(other pebble.SSTableInfo) bool { return other.FileNum == t.FileNum }) {
			return fmt.Errorf("table %s was not rewritten", t.FileNum)
		}
	}
	return nil
}

// Pebble begins a new manifest when the old one has reached maxManifestBytes, and has more changes than the store has tables. It keeps
// one former manifest. Fillers bring both about: they are tombstones with long keys, of which each gets a table of its own.
const (
	maxManifestBytes = 1 << 20
	fillerBytes      = 16 << 10
	leastFillers     = maxManifestBytes/(2*fillerBytes) + 1
)

// fillerPrefix is in the engines' own space, and before all of their rows.
var fillerPrefix = []byte{0, 0, 0, 0, 0, 1}

// replaceManifests returns when none of the present manifests is left.
func (x Expunger) replaceManifests(ctx context.Context) error {
	old, err := x.files(func(name string) bool { return strings.HasPrefix(name, "MANIFEST-") })
	if err != nil {
		return err
	}
	return Await(ctx, func() (bool, error) {
		left, err := x.files(func(name string) bool { return slices.Contains(old, name) })
		if err != nil || len(left) == 0 {
			return true, err
		}
		return false, x.fill(ctx)
	})
}

func (x Expunger) fill(ctx context.Context) error {
	for n := range leastFillers + x.DB.Metrics().Total().TablesCount/2 {
		key := binary.BigEndian.AppendUint64(slices.Clone(fillerPrefix), uint64(n))
		if n < leastFillers {
			key = append(key, make([]byte, fillerBytes)...)
		}
		if err := x.DB.Delete(key, pebble.NoSync); err != nil {
			return err
		}
	}
	return x.compact(ctx, fillerPrefix, append(slices.Clone(fillerPrefix), 0xff))
}

// awaitReplacedTables waits until the files of the tables that have been replaced are deleted.
func (x Expunger) awaitReplacedTables(ctx context.Context) error {
	names, err := x.files(func(name string) bool { return strings.HasSuffix(name, ".sst") })
	if err != nil {
		return err
	}
	suspects := map[string]bool{}
	for _, name := range names {
		suspects[name] = true
	}
	return Await(ctx, func() (bool, error) {
		levels, err := x.DB.SSTables()
		if err != nil {
			return false, err
		}
		for _, t := range slices.Concat(levels...) {
			delete(suspects, t.BackingSSTNum.String()+".sst")
		}
		left, err := x.files(func(name string) bool { return suspects[name] })
		return len(left) == 0, err
	})
}

func (x Expunger) files(wanted func(name string) bool) ([]string, error) {
	names, err := x.FS.List(x.Dir)
	return slices.DeleteFunc(names, func(name string) bool { return !wanted(name) }), err
}
