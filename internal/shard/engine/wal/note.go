package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
)

// Note is a few bytes beside the log that are worth keeping and not worth a sync: they survive the end of the process, and
// after a power cut there may be older ones, or none. It is for what only helps to notice mistakes. Its methods are for one
// goroutine.
type Note struct {
	f    File
	path string
}

const (
	noteMagic = 0x3130455457595753 // "SWYWTE01" in the file
	noteHead  = 8 + 4
	// MaxNoteBytes is the largest note. Together with its head it fits a sector, which a power cut leaves old or new.
	MaxNoteBytes = 512 - noteHead - 4
)

// OpenNote opens the note of a name in dir, or makes an empty one, and returns what it says. One that cannot be read, or is of
// a newer version, says nothing.
func OpenNote(fsys FS, dir, name string) (*Note, []byte, error) {
	if fsys == nil {
		fsys = OS
	}
	n := &Note{path: filepath.Join(dir, name)}
	var err error
	if n.f, err = fsys.Open(n.path, true); errors.Is(err, fs.ErrNotExist) {
		n.f, err = fsys.Create(n.path)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("log note: %w", err)
	}
	text, err := n.read()
	if err != nil {
		return nil, nil, errors.Join(err, n.Close())
	}
	return n, text, nil
}

// ReadNote returns what OpenNote would, and changes nothing.
func ReadNote(fsys FS, dir, name string) (text []byte, err error) {
	if fsys == nil {
		fsys = OS
	}
	n := &Note{path: filepath.Join(dir, name)}
	if n.f, err = fsys.Open(n.path, false); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("log note: %w", err)
	}
	text, err = n.read()
	return text, errors.Join(err, n.Close())
}

func (n *Note) read() ([]byte, error) {
	b := make([]byte, 512)
	got, err := n.f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("log note: cannot read %s: %w", n.path, err)
	}
	return decodeNote(b[:got]), nil
}

// decodeNote returns nil for what is no note: magic, length, the text, and a checksum of all that.
func decodeNote(b []byte) []byte {
	le := binary.LittleEndian
	if len(b) < noteHead+4 || le.Uint64(b) != noteMagic {
		return nil
	}
	end := noteHead + uint64(le.Uint32(b[8:]))
	if end+4 > uint64(len(b)) || crc32.Checksum(b[:end], castagnoli) != le.Uint32(b[end:]) {
		return nil
	}
	return b[noteHead:end]
}

// Write replaces the note. It does not sync.
func (n *Note) Write(text []byte) error {
	if len(text) > MaxNoteBytes {
		return fmt.Errorf("log note: %d bytes, the limit is %d", len(text), MaxNoteBytes)
	}
	le := binary.LittleEndian
	b := le.AppendUint32(le.AppendUint64(nil, noteMagic), uint32(len(text)))
	b = append(b, text...)
	if err := writeAll(n.f, le.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0); err != nil {
		return fmt.Errorf("log note: cannot write %s: %w", n.path, err)
	}
	return nil
}

// Close closes the file.
func (n *Note) Close() error { return n.f.Close() }
