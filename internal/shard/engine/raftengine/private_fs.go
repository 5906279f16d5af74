package raftengine

import (
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// privateFS is the file system of the machine, on which everything is created for its owner only: the rows
// hold payloads. Pebble has no option for that, and the umask is not ours to change in a program that embeds a node.
type privateFS struct{ vfs.FS }

func (p privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, category)
	return restrict(name, f, err)
}

func (p privateFS) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	return restrict(name, lock, err)
}

func (p privateFS) MkdirAll(dir string, _ os.FileMode) error { return p.FS.MkdirAll(dir, 0o700) }

func (p privateFS) Unwrap() vfs.FS { return p.FS }

func restrict[F io.Closer](name string, f F, err error) (none F, _ error) {
	if err != nil {
		return none, err
	}
	// Some mounts have fixed permissions. They are then the operator's choice.
	if err := os.Chmod(name, 0o600); err != nil && !errors.Is(err, os.ErrPermission) && !errors.Is(err, errors.ErrUnsupported) {
		return none, errors.Join(err, f.Close())
	}
	return f, nil
}
