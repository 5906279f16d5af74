package raftengine

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const rowsTables, snapshotTables = "rows/*.sst", "snapshots/*/rows/*.sst"

// flip damages a byte of the first file that matches, but not the other links to that file.
func flip(t *testing.T, dir, pattern string, at int64) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	b, err := os.ReadFile(paths[0])
	require.NoError(t, err)
	b[at] ^= 1
	require.NoError(t, os.WriteFile(paths[0]+".new", b, 0o600))
	require.NoError(t, os.Rename(paths[0]+".new", paths[0]))
	return paths[0]
}

func TestVerifyTable_findsDamageInEveryKindOfBlock(t *testing.T) {
	mem := vfs.NewMem()
	o := new(Engine).pebbleOptions(mem, nil)
	o.Logger, o.EventListener = pebblerows.NoLog{}, nil
	db, err := pebble.Open("", o)
	require.NoError(t, err)
	require.NoError(t, db.Set([]byte("a"), []byte("an old value, which a reader keeps alive"), pebble.NoSync))
	reader := db.NewSnapshot()
	require.NoError(t, db.Set([]byte("a"), []byte("new"), pebble.NoSync))
	require.NoError(t, db.DeleteRange([]byte("b"), []byte("c"), pebble.NoSync))
	require.NoError(t, db.Flush())
	tables, err := tablesOf(db)
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	require.NoError(t, db.Close())

	name := tableName(tables[0])
	require.NoError(t, verifyTable(mem, name, nil))
	b, err := mem.UnsafeGetFileDataBuffer(name)
	require.NoError(t, err)
	for i := 0; i < len(b); i += 3 {
		b[i] ^= 90
		err := verifyTable(mem, name, nil)
		require.True(t, isDamage(err), "byte %d of %d: %v", i, len(b), err)
		b[i] ^= 90
	}
}

func TestReceiver_refusesADamagedTable(t *testing.T) {
	table := make([]byte, 100)
	v := receiver{fs: vfs.NewMem(), header: &streamHeader{Files: []streamFile{{tableName(1), 100}}}}
	require.NoError(t, v.begin())
	_, err := v.Write(binary.BigEndian.AppendUint32(table, crc32.Checksum(table, castagnoli)))
	require.ErrorContains(t, err, "is corrupt")
}

func TestVerifyFiles_findsDamageThatNoReadMeets(t *testing.T) {
	dir := t.TempDir()
	e := mustOpen(t, Options{Dir: dir})
	mustCall(t, e, "add", "a")
	require.NoError(t, e.snapshot())
	contents(t, e)

	path := flip(t, dir, snapshotTables, 10)
	v, err := e.VerifyFiles(t.Context(), 0, 0)
	require.NoError(t, err)
	require.Contains(t, v.SnapshotDamage, path)
	require.Empty(t, v.RowsDamage)
	await.True(t, "the snapshot is replaced", func() bool {
		paths, _ := filepath.Glob(filepath.Join(dir, snapshotTables))
		return len(paths) == 1 && verifyTable(vfs.Default, paths[0], nil) == nil
	})

	path = flip(t, dir, rowsTables, 10)
	v, err = e.VerifyFiles(t.Context(), 0, 0)
	require.NoError(t, err)
	require.Contains(t, v.RowsDamage, path)
	require.Contains(t, e.Status().Warning, path)
	mustClose(t, e)
}

func TestRecover_usesOnlyIntactTables(t *testing.T) {
	original := t.TempDir()
	names := fillWithSnapshot(t, original)
	require.NoError(t, os.RemoveAll(filepath.Join(original, "reserve")))
	for name, patterns := range map[string][]string{"rows": {rowsTables}, "snapshot": {snapshotTables}, "both": {rowsTables, snapshotTables}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.CopyFS(dir, os.DirFS(original)))
			damaged := func() string {
				rows, snapshot, err := CheckTables(filepath.Join(dir, logDir))
				require.NoError(t, err)
				return rows + snapshot
			}
			for _, pattern := range patterns {
				path := flip(t, dir, pattern, 10)
				require.Contains(t, damaged(), path)
			}
			_, err := Recover(dir, RecoverOptions{})
			require.ErrorContains(t, err, "is corrupt")
			r, err := Recover(dir, RecoverOptions{Repair: true})
			if name == "both" {
				require.ErrorContains(t, err, beyondRepair)
				return
			}
			require.NoError(t, err)
			require.Zero(t, r.LostFrom)
			require.Empty(t, damaged())
			e := mustOpen(t, Options{Dir: dir})
			_, got := contents(t, e)
			require.Equal(t, names, got)
			mustClose(t, e)
		})
	}
}

func TestRecover_saysThatNothingPrecedesADamagedFirstEntry(t *testing.T) {
	dir := t.TempDir()
	e := mustOpen(t, Options{Dir: dir})
	mustCall(t, e, "add", "a")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_ = e.Close(ended) // the rows are not flushed
	log, err := wal.Check(filepath.Join(dir, logDir), nil)
	require.NoError(t, err)
	flip(t, dir, "log/*.seg", log.Segments[0].FirstFrame)
	_, err = Recover(dir, RecoverOptions{Repair: true})
	require.ErrorContains(t, err, "No rows had been written")
	require.NotErrorIs(t, err, ErrNoData)
}
