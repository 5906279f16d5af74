package raftengine

import "github.com/cockroachdb/pebble/v2/vfs"

// progressFS restarts a timer after every write to a new file. Pebble holds back rows while its flushes are behind, and
// only this tells whether the cause is load or a disk that does not respond.
type progressFS struct {
	vfs.FS
	written *timer
}

func (p progressFS) Unwrap() vfs.FS { return p.FS }

func (p progressFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return progressFile{f, p.written}, nil
}

type progressFile struct {
	vfs.File
	written *timer
}

func (f progressFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	if err == nil {
		f.written.begin()
	}
	return n, err
}
