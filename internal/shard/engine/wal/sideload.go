package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

const (
	// sideloaded is added to the type of an entry whose data is in a side file. The frame then has a reference in place of
	// the data: the file's id (8 bytes), its length and its CRC-32C (4 bytes each).
	sideloaded raft.LogType = 0x80

	sideRefSize = 16
)

// sideFile holds the data of one entry.
type sideFile struct {
	index uint64
	// id is random. A name must not be used twice, even for the same index, because others may have links to the file.
	id        uint64
	size, crc uint32
}

func (s sideFile) name() string { return fmt.Sprintf("%016x%s", s.id, extSide) }

func (s sideFile) reference() []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint64(nil, s.id), s.size), s.crc)
}

// parseSide returns the side file that a stored entry refers to, if there is one.
func parseSide(index uint64, kind raft.LogType, data []byte) (sideFile, bool) {
	if kind&sideloaded == 0 || len(data) != sideRefSize {
		return sideFile{}, false
	}
	le := binary.LittleEndian
	return sideFile{index, le.Uint64(data), le.Uint32(data[8:]), le.Uint32(data[12:])}, true
}

func (s sideFile) holds(data []byte) bool {
	return len(data) == int(s.size) && crc32.Checksum(data, castagnoli) == s.crc
}

// read returns the verified data. A file that is missing or has changed is a CorruptionError.
func (s sideFile) read(fsys FS, dir string) ([]byte, error) {
	path := filepath.Join(dir, s.name())
	f, err := fsys.Open(path, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, s.damage(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("write-ahead log: cannot open %s: %w", path, err)
	}
	defer func() { _ = f.Close() }()
	// One byte more shows a file that has grown.
	data := make([]byte, min(s.size, maxEntryBytes)+1)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("write-ahead log: cannot read %s: %w", path, err)
	}
	if !s.holds(data[:n]) {
		return nil, s.damage(dir)
	}
	return data[:n], nil
}

func (s sideFile) damage(dir string) *CorruptionError {
	return &CorruptionError{File: filepath.Join(dir, s.name()), NextIndex: s.index,
		Detail: fmt.Sprintf("this file, which holds the data of entry %d, is missing or damaged", s.index)}
}

// sideFiles are sorted by index.
type sideFiles []sideFile

func (all sideFiles) find(index uint64) (sideFile, bool) {
	i, ok := slices.BinarySearchFunc(all, index, func(s sideFile, index uint64) int { return cmp.Compare(s.index, index) })
	if !ok {
		return sideFile{}, false
	}
	return all[i], true
}

// split separates the files of the entries within b from the others.
func (all sideFiles) split(b bounds) (in, out sideFiles) {
	for _, s := range all {
		if b.contains(s.index) {
			in = append(in, s)
		} else {
			out = append(out, s)
		}
	}
	return in, out
}

func (all sideFiles) bytes() (n int64) {
	for _, s := range all {
		n += int64(s.size)
	}
	return n
}

// SideFile returns the path of the file that holds the data of the entry at index, if there is one and it was written with
// this data. The file is durable and never changes. It is removed with its entry; a hard link keeps it for longer.
func (l *Log) SideFile(index uint64, data []byte) (path string, ok bool) {
	s, ok := l.side(index)
	return filepath.Join(l.dir, s.name()), ok && s.holds(data)
}

func (l *Log) side(index uint64) (sideFile, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.sides.find(index)
}

// sideload writes the side files of entries, and returns the entries as they go into frames. The files are durable before
// any frame refers to them, whatever the durability, so a missing one is always damage and never an unfinished write.
func (l *Log) sideload(logs []*raft.Log) ([]*raft.Log, error) {
	if l.opt.Sideload == nil || !slices.ContainsFunc(logs, l.opt.Sideload) {
		return logs, nil
	}
	logs = slices.Clone(logs)
	for i, e := range logs {
		if !l.opt.Sideload(e) {
			continue
		}
		s := sideFile{e.Index, rand.Uint64(), uint32(len(e.Data)), crc32.Checksum(e.Data, castagnoli)}
		path := filepath.Join(l.dir, s.name())
		if err := l.writeSide(path, e.Data); isFull(err) {
			// The data stays in the frame: its segment has room already, or knows how to wait for it.
			l.removeSides(sideFiles{s})
			continue
		} else if err != nil {
			return nil, l.fail("write", path, err)
		}
		stored := *e
		stored.Type, stored.Data = e.Type|sideloaded, s.reference()
		logs[i] = &stored
		l.mu.Lock()
		l.sides = append(l.sides, s)
		l.mu.Unlock()
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return nil, l.fail("sync", l.dir, err)
	}
	return logs, nil
}

func (l *Log) writeSide(path string, data []byte) error {
	f, err := l.fs.Create(path)
	if err != nil {
		return err
	}
	if err = writeAll(f, data, 0); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// readSide replaces the reference in a stored entry by the data.
func (l *Log) readSide(e *raft.Log) error {
	s, ok := parseSide(e.Index, e.Type, e.Data)
	if !ok {
		return nil
	}
	data, err := s.read(l.fs, l.dir)
	if err != nil && l.deleted(s) {
		return raft.ErrLogNotFound // the entry was deleted in the meantime
	}
	e.Type, e.Data = e.Type&^sideloaded, data
	return err
}

func (l *Log) removeSides(files sideFiles) {
	for _, s := range files {
		if err := l.fs.Remove(filepath.Join(l.dir, s.name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			l.opt.Logger.Warn("cannot remove an obsolete file of the write-ahead log; will retry on restart", "error", err)
		}
	}
}

// noteSides keeps track of the side files after a valid frame. It returns false if the frame refers to c.badSide.
func (c *chain) noteSides(h *frameHeader, frame []byte, next bounds) bool {
	if h.kind == kindBounds {
		c.sides, _ = c.sides.split(next)
	}
	if h.kind != kindEntries {
		return true
	}
	body := frame[frameHeaderSize:]
	for i := range uint64(h.count) {
		data := body[entryHeaderSize:][:binary.LittleEndian.Uint32(body)]
		if s, ok := parseSide(h.first+i, raft.LogType(body[entryHeaderSize-1]), data); ok {
			if s == c.badSide {
				return false
			}
			c.sides = append(c.sides, s)
		}
		n, _ := entrySpan(body)
		body = body[n:]
	}
	return true
}

// scanDir reads the segments and verifies the side files. A damaged side file counts as damage of the frame that refers to it.
func scanDir(fsys FS, dir string) (*segmentFiles, *chain, error) {
	// Which files must exist is known only after the last frame, so it takes another scan to stop at the damage. A log
	// that is in use deletes files meanwhile, so damage counts when it is found twice.
	var suspect, bad sideFile
	for {
		files, c, err := scanFrames(fsys, dir, bad)
		if err != nil || c.damage != nil {
			return files, c, err
		}
		i := slices.IndexFunc(c.sides, func(s sideFile) bool {
			_, err = s.read(fsys, dir)
			return err != nil
		})
		if !errors.Is(err, ErrCorrupt) {
			return files, c, err
		}
		if c.sides[i] == suspect {
			bad = suspect
		}
		suspect = c.sides[i]
	}
}

// orphans returns the side files of entries that were deleted, or never stored.
func (c *chain) orphans(files *segmentFiles) []string {
	used := make(map[string]bool, len(c.sides))
	for _, s := range c.sides {
		used[s.name()] = true
	}
	return slices.DeleteFunc(slices.Clone(files.sides), func(name string) bool { return used[name] })
}

// deleteAgain completes a repair. The part that was cut off may have said that entries at the front were deleted. They are
// back now, but their side files are not.
func deleteAgain(fsys FS, dir string, out *Repaired) error {
	files, c, err := scanFrames(fsys, dir, sideFile{})
	if err != nil || c.damage != nil {
		return err
	}
	var last uint64
	for _, s := range c.sides {
		if slices.Contains(files.sides, s.name()) {
			break
		}
		last = s.index
	}
	if last == 0 {
		return nil
	}
	opt := Options{FS: fsys}
	if err := opt.setDefaults(); err != nil {
		return err
	}
	l, err := openChain(c, files, opt)
	if err != nil {
		return err
	}
	err = l.DeleteRange(0, last)
	st := l.Status()
	out.FirstIndex, out.LastIndex = st.FirstIndex, st.LastIndex
	return errors.Join(err, l.Close())
}
