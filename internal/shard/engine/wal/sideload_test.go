package wal

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func sideloadEven(o *Options) { o.Sideload = func(e *raft.Log) bool { return e.Index%2 == 0 } }

func countSides(t *testing.T, fs FS) int {
	t.Helper()
	files, err := listFiles(fs, "/wal")
	require.NoError(t, err)
	return len(files.sides)
}

func TestSideFiles_goWithTheirEntries(t *testing.T) {
	fs := newPowerFS(1)
	l, _ := openAt(t, fs, sideloadEven)
	defer l.Close()
	store(t, l, 1, 10, 100)
	data := entries(10, 10, 100)[0].Data
	path, ok := l.SideFile(10, data)
	require.True(t, ok)
	require.Equal(t, data, fs.content(path))

	require.NoError(t, l.DeleteRange(1, 4))
	require.NoError(t, l.DeleteRange(9, 10))
	require.Equal(t, 2, countSides(t, fs))
	store(t, l, 9, 10, 50)
	_, ok = l.SideFile(10, data)
	require.False(t, ok, "the file of another entry with the same index")
	requireEntries(t, l, 5, 10)
}

func TestSideFiles_aFullDiskKeepsTheDataInTheSegment(t *testing.T) {
	fs := newPowerFS(1)
	fs.fail = func(op, name string) error {
		if op == "write" && strings.HasSuffix(name, extSide) {
			return syscall.ENOSPC
		}
		return nil
	}
	l, _ := openAt(t, fs, sideloadEven)
	defer l.Close()
	store(t, l, 1, 4, 100)
	requireEntries(t, l, 1, 4)
	require.Zero(t, countSides(t, fs))
}

func TestSideFiles_damageIsFoundAndCanBeCutOff(t *testing.T) {
	for name, harm := range map[string]func(*powerFS, string){
		"flipped": func(fs *powerFS, path string) { fs.flip(path, 7, 1) },
		"missing": func(fs *powerFS, path string) { _ = fs.Remove(path) },
		"emptied": func(fs *powerFS, path string) { _, _ = fs.Create(path) },
	} {
		t.Run(name, func(t *testing.T) {
			fs := newPowerFS(1)
			l, _ := openAt(t, fs, sideloadEven)
			store(t, l, 1, 10, 100)
			// The repair cuts off the record of this deletion too.
			require.NoError(t, l.DeleteRange(1, 4))
			path, _ := l.SideFile(8, nil)
			harm(fs, path)
			require.ErrorIs(t, l.GetLog(8, new(raft.Log)), ErrCorrupt)
			require.NoError(t, l.Close())

			damage := openErr(t, fs)
			require.Equal(t, []any{path, uint64(8), uint64(10)}, []any{damage.File, damage.NextIndex, damage.LastIndex})
			_, err := Repair("/wal", fs)
			require.NoError(t, err)
			l, _ = openAt(t, fs)
			defer l.Close()
			requireEntries(t, l, 5, 7)
			require.Equal(t, 1, countSides(t, fs))
		})
	}
}

func TestUnshare_leavesTheEntryAndNoOtherFile(t *testing.T) {
	for _, fault := range []string{"none", "write", "sync"} {
		fs := newPowerFS(1)
		var copying atomic.Bool
		fs.fail = func(op, name string) error {
			if copying.Load() && op == fault && strings.HasSuffix(name, extSide) {
				return syscall.ENOSPC
			}
			return nil
		}
		l, _ := openAt(t, fs, sideloadEven)
		store(t, l, 1, 2, 100)
		copying.Store(true)
		require.Equal(t, fault == "none", l.Unshare(2) == nil, fault)
		requireEntries(t, l, 1, 2)
		require.Equal(t, 1, countSides(t, fs))
		require.NoError(t, l.Close())
	}
}
