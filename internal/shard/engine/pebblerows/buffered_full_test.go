package pebblerows

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

type fullFS struct {
	vfs.FS
	file *fullFile
}

func (fs fullFS) Create(name string, category vfs.DiskWriteCategory) (_ vfs.File, err error) {
	fs.file.File, err = fs.FS.Create(name, category)
	return fs.file, err
}

type fullFile struct {
	vfs.File
	closed int
}

func (f *fullFile) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func (f *fullFile) Close() error {
	f.closed++
	return f.File.Close()
}

func TestBufferTables_closesATableThatFoundNoSpace(t *testing.T) {
	fs := fullFS{vfs.NewMem(), &fullFile{}}
	f, err := BufferTables(fs).Create("1.sst", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	table := vfs.NewSyncingFile(f, vfs.SyncingFileOptions{}) // as Pebble does
	_, err = table.Write([]byte("rows"))
	require.NoError(t, err)
	require.ErrorIs(t, table.Close(), syscall.ENOSPC)
	require.Equal(t, 1, fs.file.closed)
}
