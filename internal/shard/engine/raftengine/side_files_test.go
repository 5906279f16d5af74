package raftengine

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func sidePaths(e *Engine) (paths []string) {
	for _, index := range e.wal.Sideloaded() {
		path, _ := e.wal.SideFile(index, nil)
		paths = append(paths, path)
	}
	return paths
}

func TestSideFiles_stopSharingTheirBytesWithTheRows(t *testing.T) {
	for name, after := range map[string]time.Duration{"after a move": time.Millisecond, "after a restart": time.Hour} {
		t.Run(name, func(t *testing.T) {
			l := new(loader)
			o := Options{Dir: t.TempDir(), Machine: l, unshareAfter: after}
			e := mustOpen(t, o)
			l.ingest(t, e)
			l.ingest(t, e)
			if after == time.Hour {
				mustClose(t, e)
				e = mustOpen(t, o)
			}
			await.True(t, "no table is a file of the log", func() bool {
				tables, _ := filepath.Glob(filepath.Join(e.dir, rowsTables))
				return !slices.ContainsFunc(sidePaths(e), func(side string) bool {
					return slices.ContainsFunc(tables, func(table string) bool { return sameFile(side, table) })
				})
			})
			mustClose(t, e)
			require.NoError(t, os.RemoveAll(filepath.Join(e.dir, rowsDir)))
			_, names := contents(t, mustOpen(t, o))
			require.Equal(t, l.names, names)
		})
	}
}

func TestVerifyFiles_findsDamagedSideFiles(t *testing.T) {
	// With the rows in memory nothing is linked, so no copy can replace the damaged file.
	l := new(loader)
	e := mustOpen(t, Options{Dir: t.TempDir(), Machine: l, fs: vfs.NewMem()})
	l.load(t, e)
	verify := func(from uint64) string {
		v, err := e.VerifyFiles(t.Context(), from, 0)
		require.NoError(t, err)
		return v.RowsDamage
	}
	require.Empty(t, verify(0))
	path, index := sidePaths(e)[0], e.wal.Sideloaded()[0]
	require.NoError(t, os.Truncate(path, 10))
	require.Empty(t, verify(sideCursor|(index-1)))
	require.Contains(t, verify(sideCursor|index), path)
	require.Contains(t, verify(0), path)
	require.NoError(t, os.Remove(path))
	require.Contains(t, verify(0), path)
	mustCall(t, e, "add", "the only member continues")
}
