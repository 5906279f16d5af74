package pgengine

import (
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

const (
	// writeChunks and readChunks are how many chunks one statement carries.
	writeChunks, readChunks = 32, 8
	extentBytes             = readChunks * pgdb.ChunkBytes
	// cachedExtents is how many of those that were read are kept. Pebble reads a block at a time, often the next one.
	cachedExtents = 128
)

// tableFS is the file system of Pebble during one term. It is in memory, but a table is only a stub there, which has the number
// of a file in the database. Nothing else needs to be durable, because a checkpoint has a copy of it.
type tableFS struct {
	vfs.FS
	t *term
	// changed is set when a table is created or removed. bytes is the size of all files in the database.
	changed atomic.Bool
	bytes   atomic.Int64
	cache   [cachedExtents]atomic.Pointer[extent]

	mu    sync.Mutex
	last  int64
	sizes map[int64]int64 // of all files in the database
}

type extent struct {
	file, offset int64
	data         []byte
}

func newTableFS(t *term) *tableFS {
	// Each term has its own numbers, so one that has ended cannot write into the files of the next.
	return &tableFS{FS: vfs.NewMem(), t: t, last: t.first.Term << 32, sizes: map[int64]int64{}}
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

func (fs *tableFS) setSize(file, size int64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.bytes.Add(size - fs.sizes[file])
	fs.sizes[file] = size
}

func (fs *tableFS) forget(file int64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.bytes.Add(-fs.sizes[file])
	delete(fs.sizes, file)
}

// files returns the numbers of all files in the database.
func (fs *tableFS) files() []int64 {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return slices.Sorted(maps.Keys(fs.sizes))
}

// put writes a file in memory.
func (fs *tableFS) put(name string, data []byte) error {
	f, err := fs.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// get reads a file in memory.
func (fs *tableFS) get(name string) ([]byte, error) {
	f, err := fs.FS.Open(name)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(f)
	return data, errors.Join(err, f.Close())
}

// link makes a name stand for a file in the database.
func (fs *tableFS) link(name string, file, size int64) error {
	// The stub comes first, because a file without one is garbage.
	err := fs.put(name, binary.BigEndian.AppendUint64(nil, uint64(file)))
	fs.setSize(file, size)
	return err
}

func (fs *tableFS) table(name string) (*tableFile, error) {
	stub, err := fs.FS.Open(name)
	if err != nil {
		return nil, err
	}
	var number [8]byte
	if _, err := stub.ReadAt(number[:], 0); err != nil {
		return nil, errors.Join(err, stub.Close())
	}
	f := &tableFile{File: stub, fs: fs, file: int64(binary.BigEndian.Uint64(number[:]))}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.size = fs.sizes[f.file]
	return f, nil
}

// tables returns the paths of the tables in a directory, by the numbers of their files.
func (fs *tableFS) tables(dir string) (map[int64]string, error) {
	names, err := fs.List(dir)
	paths := map[int64]string{}
	for _, name := range names {
		if !isTable(name) {
			continue
		}
		// Pebble may just be creating or removing it.
		path := fs.PathJoin(dir, name)
		if stub, err := fs.get(path); len(stub) == 8 {
			paths[int64(binary.BigEndian.Uint64(stub))] = path
		} else if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return paths, err
}

func (fs *tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !isTable(name) {
		return fs.FS.Create(name, category)
	}
	fs.mu.Lock()
	fs.last++
	file := fs.last
	fs.mu.Unlock()
	if err := fs.link(name, file, 0); err != nil {
		return nil, err
	}
	return fs.Open(name)
}

func (fs *tableFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !isTable(name) {
		return fs.FS.Open(name, opts...)
	}
	f, err := fs.table(name)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (fs *tableFS) Stat(name string) (vfs.FileInfo, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return f.Stat()
}

func (fs *tableFS) Remove(name string) error {
	defer fs.changed.Store(true)
	return fs.FS.Remove(name)
}
