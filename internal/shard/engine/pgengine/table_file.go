package pgengine

import (
	"cmp"
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// tableFile is a file in the database. It is written once, from beginning to end, and read after it has been closed.
type tableFile struct {
	vfs.File // the stub
	fs       *tableFS
	file     int64
	size     int64
	// pending is what has been written and not stored.
	pending []byte
	// uncached, unless it is nil, takes the place of the cache.
	uncached *atomic.Pointer[extent]
}

func (f *tableFile) Write(p []byte) (int, error) {
	const full = writeChunks * pgdb.ChunkBytes
	for rest := p; len(rest) > 0; {
		n := min(len(rest), full-len(f.pending))
		if f.pending, rest = append(f.pending, rest[:n]...), rest[n:]; len(f.pending) == full {
			f.store()
		}
	}
	return len(p), nil
}

// store writes what is pending, with zeros up to the end of the last chunk. An error ends the term, which then saves no more
// checkpoints. Pebble is not told, because it would repeat the write without end.
func (f *tableFile) store() {
	t, first := f.fs.t, int(f.size/pgdb.ChunkBytes)
	f.size += int64(len(f.pending))
	data := append(f.pending, make([]byte, chunksOf(int64(len(f.pending)))*pgdb.ChunkBytes-len(f.pending))...)
	if err := t.persist(t.ctx, func(ctx context.Context) error { return t.e.db.WriteChunks(ctx, t.first.Writer, f.file, first, data) }); err != nil {
		t.fault(err)
	}
	f.pending = data[:0]
	f.fs.setSize(f.file, f.size)
	f.fs.changed.Store(true)
}

func chunksOf(bytes int64) int { return int((bytes + pgdb.ChunkBytes - 1) / pgdb.ChunkBytes) }

func (f *tableFile) Close() error {
	if len(f.pending) > 0 {
		f.store()
	}
	return f.File.Close()
}

func (f *tableFile) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		at := offset + int64(n)
		if at >= f.size {
			return n, io.EOF
		}
		x, err := f.extent(at - at%extentBytes)
		if err != nil {
			return n, err
		}
		n += copy(p[n:], x.data[at-x.offset:])
	}
	return n, nil
}

func (f *tableFile) extent(offset int64) (*extent, error) {
	t := f.fs.t
	slot := cmp.Or(f.uncached, &f.fs.cache[uint64(f.file*31+offset/extentBytes)%cachedExtents])
	if x := slot.Load(); x != nil && x.file == f.file && x.offset == offset {
		return x, nil
	}
	x, size := &extent{file: f.file, offset: offset}, min(extentBytes, f.size-offset)
	err := t.persist(t.ctx, func(ctx context.Context) (err error) {
		x.data, err = t.e.db.ReadChunks(ctx, f.file, chunksOf(offset), chunksOf(size))
		return err
	})
	if err != nil {
		if t.ctx.Err() != nil {
			time.Sleep(t.e.opts.poll()) // Pebble repeats a compaction at once, until it is closed.
		}
		return nil, err
	}
	x.data = x.data[:size]
	slot.Store(x)
	return x, nil
}

// Read would return the stub. Pebble reads tables only with ReadAt.
func (f *tableFile) Read([]byte) (int, error) { return 0, vfs.ErrUnsupported }

func (f *tableFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return sized{info, f.size}, err
}

type sized struct {
	vfs.FileInfo
	size int64
}

func (s sized) Size() int64 { return s.size }
