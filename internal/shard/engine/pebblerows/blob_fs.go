package pebblerows

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble 2.1 is less careful with blob files than with tables. It does not look for them when it opens a store, panics at some
// damage, and leaves behind a file that it could not complete. This file makes up for that.

// errDamaged is unknown to Pebble, which therefore only passes it on.
var errDamaged = errors.New("damaged")

var errWrongSize = fmt.Errorf("%w: it has the wrong size", errDamaged)

// IsDamage reports whether an error says that a data file is damaged or missing.
func IsDamage(err error) bool { return errors.Is(err, errDamaged) || pebble.IsCorruptionError(err) }

// damaged keeps only the text of the cause, because Pebble would recognize its type.
func damaged(name string, cause error) error {
	return fmt.Errorf("blob file %s is %w: %s", name, errDamaged, cause.Error())
}

// guardBlobFiles changes options accordingly. The caller must call release once it has tried to open the store.
func guardBlobFiles(o *pebble.Options) (release func()) {
	var events pebble.EventListener
	if o.EventListener != nil {
		events = *o.EventListener
	}
	o.FS = blobFS{FS: o.FS, report: events.DataCorruption}
	o.EnsureDefaults()
	files := pebble.NewFileCache(o.Experimental.FileCacheShards, pebble.FileCacheSize(o.MaxOpenFiles))
	o.FileCache = files
	var failed atomic.Bool
	policy := o.Experimental.ValueSeparationPolicy
	o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		p := policy()
		if failed.Load() || !p.Enabled {
			p.TargetGarbageRatio = 1 // No file is rewritten.
		}
		return p
	}
	// Pebble tells nobody of a failed rewrite. If it could not read, it also never releases the file, and closing the cache would panic.
	o.AddEventListener(pebble.EventListener{BlobFileRewriteEnd: func(info pebble.BlobFileRewriteInfo) {
		if info.Err == nil || errors.Is(info.Err, pebble.ErrCancelledCompaction) {
			return
		}
		if !errors.Is(info.Err, syscall.ENOSPC) && !failed.Swap(true) {
			files.Ref()
		}
		if events.BackgroundError != nil {
			events.BackgroundError(info.Err)
		}
	}})
	return files.Unref
}

// findBlobFiles returns an error unless all blob files of a store exist and have their sizes.
func findBlobFiles(db *pebble.DB, fsys vfs.FS, dir string) error {
	return withFiles(db, func(files []dataFile) error {
		for _, f := range files {
			if !IsBlobFile(f.name) {
				continue
			}
			name := fsys.PathJoin(dir, f.name)
			switch info, err := fsys.Stat(name); {
			case errors.Is(err, fs.ErrNotExist):
				return damaged(name, fs.ErrNotExist)
			case err != nil:
				return err
			case uint64(info.Size()) != f.size:
				return damaged(name, fmt.Errorf("it has %d bytes instead of %d", info.Size(), f.size))
			}
		}
		return nil
	})
}

type blobFS struct {
	vfs.FS
	report func(pebble.DataCorruptionInfo) // may be nil
}

func (b blobFS) Unwrap() vfs.FS { return b.FS }

func (b blobFS) damaged(name string, cause error) error {
	err := damaged(name, cause)
	if b.report != nil {
		b.report(pebble.DataCorruptionInfo{Path: name, Details: err})
	}
	return err
}

func (b blobFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(name, opts...)
	switch {
	case !IsBlobFile(name):
		return f, err
	case errors.Is(err, fs.ErrNotExist):
		return nil, b.damaged(name, fs.ErrNotExist)
	case err != nil:
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() < footerBytes {
		err = b.damaged(name, io.ErrUnexpectedEOF)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return verifiedBlobFile{File: f, fs: b, name: name, size: info.Size()}, nil
}

// verifiedBlobFile finds damage before Pebble does. That reads either one block or the footer.
type verifiedBlobFile struct {
	vfs.File
	fs   blobFS
	name string
	size int64
}

func (f verifiedBlobFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	switch {
	case n < len(p) && errors.Is(err, io.EOF):
	case n < len(p):
		return n, err
	case offset+int64(n) == f.size:
		err = verifyFooter(p, offset)
	default:
		err = verifyBlock(p, offset)
	}
	if err != nil {
		return 0, f.fs.damaged(f.name, err)
	}
	return n, nil
}

func (b blobFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := b.FS.Create(name, category)
	if err != nil || !IsBlobFile(name) {
		return f, err
	}
	return newBlobFile{File: f, fs: b.FS, name: name, closeOnce: sync.OnceValue(f.Close)}, nil
}

// newBlobFile removes itself if it cannot be completed. On a full disk, each attempt would otherwise take more of the space.
type newBlobFile struct {
	vfs.File
	fs        vfs.FS
	name      string
	closeOnce func() error
}

func (f newBlobFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, f.removeAfter(err)
}

func (f newBlobFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.removeAfter(err)
}

func (f newBlobFile) Sync() error     { return f.removeAfter(f.File.Sync()) }
func (f newBlobFile) SyncData() error { return f.removeAfter(f.File.SyncData()) }
func (f newBlobFile) Close() error    { return f.removeAfter(f.closeOnce()) }

func (f newBlobFile) removeAfter(err error) error {
	if err != nil {
		// If these fail too, the next start removes the file.
		_ = f.closeOnce()
		_ = f.fs.Remove(f.name)
	}
	return err
}
