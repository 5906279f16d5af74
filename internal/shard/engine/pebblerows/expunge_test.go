package pebblerows

import (
	"context"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/leaks"
)

func TestExpunger_leavesNoDeletedKeyOrValueInAnyFile(t *testing.T) {
	const secret = "ann@example.com"
	key := func(n int) []byte { return append(rowKey(2, n), secret...) }
	compact := func(t *testing.T, db *pebble.DB) {
		require.NoError(t, db.Flush())
		require.NoError(t, db.Compact(t.Context(), rowKey(0, 0), rowKey(9, 0), false))
	}
	for name, history := range map[string]func(*testing.T, *pebble.DB){
		"in memory": func(t *testing.T, db *pebble.DB) {
			require.NoError(t, db.Set(key(1), []byte(secret), pebble.NoSync))
			require.NoError(t, db.Delete(key(1), pebble.NoSync))
		},
		"overwritten above the last level": func(t *testing.T, db *pebble.DB) {
			require.NoError(t, db.Set(rowKey(2, 1), []byte(secret), pebble.NoSync))
			compact(t, db)
			require.NoError(t, db.Set(rowKey(2, 1), nil, pebble.NoSync))
		},
		"kept in the last level for a snapshot": func(t *testing.T, db *pebble.DB) {
			require.NoError(t, db.Set(rowKey(2, 1), []byte(secret), pebble.NoSync))
			snapshot := db.NewSnapshot()
			require.NoError(t, db.Set(rowKey(2, 1), nil, pebble.NoSync))
			compact(t, db)
			require.NoError(t, snapshot.Close())
		},
		"the only key of a table, and then deleted as a range": func(t *testing.T, db *pebble.DB) {
			require.NoError(t, db.Set(key(1), nil, pebble.NoSync))
			compact(t, db)
			require.NoError(t, db.DeleteRange(rowKey(2, 0), rowKey(3, 0), pebble.NoSync))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			db, x := openToExpunge(t, dir)
			history(t, db)
			require.NoError(t, db.Set(rowKey(5, 1), []byte("bob@example.com"), pebble.NoSync))
			require.NoError(t, x.Run(t.Context()))
			require.Empty(t, filesWith(t, dir, secret))
			require.NotEmpty(t, filesWith(t, dir, "bob@example.com"))
		})
	}
}

func TestExpunger_waitsForASnapshotThatSeesTheDeletedRows(t *testing.T) {
	dir := t.TempDir()
	db, x := openToExpunge(t, dir)
	require.NoError(t, db.Set(rowKey(2, 1), []byte("secret"), pebble.NoSync))
	snapshot := db.NewSnapshot()
	require.NoError(t, db.Delete(rowKey(2, 1), pebble.NoSync))

	brief, cancel := context.WithTimeout(t.Context(), 3*expungePause)
	defer cancel()
	x.Step = func(step engine.ExpungeStep) { require.Equal(t, engine.AwaitReaders, step) }
	require.ErrorIs(t, x.Run(brief), context.DeadlineExceeded)

	require.NoError(t, snapshot.Close())
	x.Step = func(engine.ExpungeStep) {}
	require.NoError(t, x.Run(t.Context()))
	require.Empty(t, filesWith(t, dir, "secret"))
}

func openToExpunge(t *testing.T, dir string) (*pebble.DB, Expunger) {
	o := Options(8<<20, 16<<20)
	o.FS = vfs.Default
	o.Logger = NoLog{}
	db, err := Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db, Expunger{DB: db, FS: o.FS, Dir: dir, Step: func(engine.ExpungeStep) {}, HasRoom: func() bool { return true }}
}

func filesWith(t *testing.T, dir, text string) []string {
	files, err := leaks.Find(dir, text)
	require.NoError(t, err)
	return files
}
