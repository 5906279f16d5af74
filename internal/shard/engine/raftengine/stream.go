package raftengine

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
)

// A snapshot travels as one stream of bytes:
//
//	magic      8 bytes, streamMagic
//	length     4 bytes, big endian, of the header
//	header     JSON: the cluster, the bucket count, names and sizes of the files
//	checksum   4 bytes, big endian, CRC-32C of the header
//	files      the bytes of each file in the order of the header, each followed by its CRC-32C
const (
	streamMagic   = "SYSNAP\x00\x01"
	streamFixed   = 12
	maxHeader     = 16 << 20
	maxFiles      = 1 << 18
	streamVersion = 1
	crcSize       = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// streamHeader is the header of a snapshot in transit.
type streamHeader struct {
	Version     int          `json:"version"`
	ClusterID   string       `json:"cluster_id"`
	BucketCount uint32       `json:"bucket_count"`
	Files       []streamFile `json:"files"`
	// Origin is set if the receiver may keep tables for the next attempt, and Omitted are those that it has kept.
	Origin  string       `json:"origin,omitempty"`
	Omitted []streamFile `json:"omitted,omitempty"`
}

type streamFile struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

// check refuses what no member would send. The names become paths here, so none may lead out of the
// directory.
func (h *streamHeader) check() error {
	if h.Version != streamVersion {
		return fmt.Errorf("the incoming snapshot has format version %d; this version of Switchyard supports %d", h.Version, streamVersion)
	}
	files := slices.Concat(h.Files, h.Omitted)
	if len(files) > maxFiles {
		return fmt.Errorf("a snapshot has %d files, the limit is %d", len(files), maxFiles)
	}
	seen := make(map[string]bool, len(files))
	for _, f := range files {
		// The name comes from another node and becomes part of a path, so it must not be able to leave
		// the directory of the snapshot.
		if f.Size < 0 || len(f.Name) == 0 || len(f.Name) > 255 || f.Name[0] == '.' || strings.ContainsFunc(f.Name, func(r rune) bool {
			return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
		}) {
			return fmt.Errorf("invalid snapshot file %q of %d bytes", f.Name, f.Size)
		}
		// A second file of that name would overwrite the first.
		if seen[f.Name] {
			return fmt.Errorf("duplicate snapshot file %q", f.Name)
		}
		seen[f.Name] = true
	}
	return nil
}

// Open implements raft.SnapshotStore. It returns a snapshot of List as a stream. Its files are not
// opened before the first Read.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &snapshotReader{s: s}
	switch {
	case s.newest != nil && s.newest.ID == id:
		r.meta = *s.newest
		r.origin = s.origin
	case s.pinned.active() && s.pinned.meta.ID == id:
		r.meta = s.pinned.meta
		r.origin = s.pinned.origin
	default:
		return nil, nil, fmt.Errorf("snapshot %s no longer exists", id)
	}
	dir := s.fs.PathJoin(s.dir, id, snapshotRows)
	names, err := s.fs.List(dir)
	if err != nil {
		return nil, nil, err
	}
	slices.Sort(names)
	h := streamHeader{Version: streamVersion, ClusterID: s.clusterID(), BucketCount: s.bucketCount}
	for _, name := range names {
		info, err := s.fs.Stat(s.fs.PathJoin(dir, name))
		if err != nil {
			return nil, nil, err
		}
		h.Files = append(h.Files, streamFile{name, info.Size()})
	}
	if err := h.check(); err != nil {
		return nil, nil, err
	}
	r.dir = dir
	m := r.meta
	if m.Size, err = r.start(h); err != nil {
		return nil, nil, err
	}
	// From here until Close the files stay, even if a newer snapshot replaces this one.
	s.open[id]++
	return &m, r, nil
}

// start makes the stream that of a header, and returns its size. The receiver compares what it got with that, so it
// includes the header and the checksums.
func (r *snapshotReader) start(h streamHeader) (size int64, err error) {
	text, err := json.Marshal(h)
	if err != nil {
		return 0, err
	}
	head := binary.BigEndian.AppendUint32([]byte(streamMagic), uint32(len(text)))
	head = append(head, text...)
	r.rest = binary.BigEndian.AppendUint32(head, crc32.Checksum(text, castagnoli))
	r.header = h
	r.files = h.Files
	for _, f := range h.Files {
		size += f.Size + crcSize
	}
	return size + int64(len(r.rest)), nil
}

// Origin implements raftrpc.Resumable.
func (r *snapshotReader) Origin() string { return r.origin }

// Omit implements raftrpc.Resumable.
func (r *snapshotReader) Omit(tables []string) (size int64, err error) {
	tables = slices.Sorted(slices.Values(tables))
	h := r.header
	h.Origin = r.origin
	h.Files = nil
	for _, f := range r.files {
		if _, kept := slices.BinarySearch(tables, f.Name); kept {
			h.Omitted = append(h.Omitted, f)
		} else {
			h.Files = append(h.Files, f)
		}
	}
	return r.start(h)
}

// snapshotReader reads a snapshot as a stream.
type snapshotReader struct {
	s      *snapshotStore
	meta   raft.SnapshotMeta
	dir    string
	origin string
	header streamHeader
	files  []streamFile
	// rest is what the next Read returns first. Then come the last left bytes of the open file f,
	// its checksum, and then the remaining files.
	rest   []byte
	f      vfs.File
	left   int64
	sum    hash.Hash32
	closed bool
	// refused is why the first of files could not be verified.
	refused error
}

func (r *snapshotReader) Read(b []byte) (int, error) {
	if r.s.withheld {
		return 0, errors.New("this member's rows are damaged, so its snapshot may be too")
	}
	for {
		switch {
		case len(r.rest) > 0:
			n := copy(b, r.rest)
			r.rest = r.rest[n:]
			return n, nil
		case r.f != nil && r.left > 0:
			n, err := r.f.Read(b[:min(int64(len(b)), r.left)])
			r.sum.Write(b[:n])
			r.left -= int64(n)
			if n > 0 {
				return n, nil
			}
			// The header has promised more bytes. An ordinary EOF here would look like the end of
			// the snapshot.
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return 0, err
		case r.f != nil:
			// The file is complete. Its checksum covers what was read from the disk just now, so it
			// protects the network only.
			r.rest = r.sum.Sum(nil)
			err := r.f.Close()
			r.f = nil
			if err != nil {
				return 0, err
			}
		case len(r.files) == 0:
			return 0, io.EOF
		default:
			if r.refused = verifyIfTable(r.s.fs, r.dir, r.files[0].Name); r.refused != nil {
				return 0, r.refused
			}
			f, err := r.s.fs.Open(r.s.fs.PathJoin(r.dir, r.files[0].Name), vfs.SequentialReadsOption)
			if err != nil {
				return 0, err
			}
			r.f, r.left, r.sum = f, r.files[0].Size, crc32.New(castagnoli)
			r.files = r.files[1:]
		}
	}
}

// Close releases the snapshot.
func (r *snapshotReader) Close() error {
	if r.closed {
		return nil
	}
	r.closed = true
	var err error
	if r.f != nil {
		err = r.f.Close()
	}
	// The store may have taken a newer snapshot since, and then this one is no longer counted.
	s, id := r.s, r.meta.ID
	if isDamage(r.refused) {
		// This comes last, because a snapshot that is open cannot be replaced by one at the same index.
		defer s.damaged(r.files[0].Name, r.refused)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// See maxSends: if it is needed again and again, it may be damaged.
	if s.newest != nil && s.newest.ID == id {
		if s.sends++; s.sends >= maxSends && s.renew != nil {
			s.renew()
		}
	}
	return errors.Join(err, s.release(id))
}

// release ends one use of a snapshot. The last one deletes it if it has been replaced. It needs the lock.
func (s *snapshotStore) release(id string) error {
	s.open[id]--
	if s.open[id] > 0 {
		return nil
	}
	delete(s.open, id)
	if !s.doomed[id] {
		return nil
	}
	delete(s.doomed, id)
	return s.remove(id)
}

// receiver writes the files of a stream into a directory.
type receiver struct {
	fs    vfs.FS
	dir   string
	check func(*streamHeader) error
	kept  *keptTables

	buf    []byte // of the header, or of a checksum
	header *streamHeader
	next   int // the file that is being written, or comes next
	f      vfs.File
	left   int64
	sum    hash.Hash32
	err    error
}

// Write takes the next bytes. After an error it accepts no more.
func (v *receiver) Write(b []byte) (int, error) {
	if v.err != nil {
		return 0, v.err
	}
	n := len(b)
	// Writes are not aligned with the parts of the stream, so one may span the header and several files.
	for len(b) > 0 {
		used, err := v.take(b)
		if err != nil {
			v.err = err
			return 0, err
		}
		b = b[used:]
	}
	return n, nil
}

// take consumes some of b, at least one byte. The boundaries of messages have nothing to do with
// those of files, so each part may arrive in any number of pieces.
func (v *receiver) take(b []byte) (used int, err error) {
	switch {
	case v.header == nil:
		return v.takeHeader(b)
	case v.next == len(v.header.Files):
		return 0, errors.New("unexpected data after the end of the snapshot")
	case v.f != nil && v.left > 0:
		used = int(min(int64(len(b)), v.left))
		v.sum.Write(b[:used])
		v.left -= int64(used)
		_, err = v.f.Write(b[:used])
		return used, err
	}
	// The file has all its bytes, and what follows is its checksum.
	used = v.collect(b, crcSize)
	if len(v.buf) < crcSize {
		return used, nil
	}
	name := v.header.Files[v.next].Name
	if got := binary.BigEndian.Uint32(v.buf); got != v.sum.Sum32() {
		return 0, fmt.Errorf("snapshot file %s was damaged in transit", name)
	}
	v.buf = v.buf[:0]
	// Synced one by one, because nothing is synced later: once the snapshot counts, it must survive
	// a power failure.
	err = errors.Join(v.f.Sync(), v.f.Close())
	v.f = nil
	if err != nil {
		return used, err
	}
	// The sender may be of a version that does not verify its tables.
	if err := verifyIfTable(v.fs, v.dir, name); err != nil {
		return used, fmt.Errorf("the received snapshot cannot be used: %w", err)
	}
	v.kept.add(v.dir, v.header.Files[v.next])
	v.next++
	return used, v.begin()
}

// collect adds bytes to the buffer until it has size bytes, and returns how many it took.
func (v *receiver) collect(b []byte, size int) int {
	n := min(len(b), size-len(v.buf))
	v.buf = append(v.buf, b[:n]...)
	return n
}

func (v *receiver) takeHeader(b []byte) (int, error) {
	if len(v.buf) < streamFixed {
		return v.collect(b, streamFixed), nil
	}
	if string(v.buf[:len(streamMagic)]) != streamMagic {
		return 0, errors.New("the stream is not a snapshot")
	}
	length := int(binary.BigEndian.Uint32(v.buf[len(streamMagic):]))
	// The length is not covered by a checksum yet, so it must not decide how much memory is
	// allocated.
	if length > maxHeader {
		return 0, fmt.Errorf("the snapshot header is %d bytes; the limit is %d", length, maxHeader)
	}
	size := streamFixed + length + crcSize
	used := v.collect(b, size)
	if len(v.buf) < size {
		return used, nil
	}
	text := v.buf[streamFixed : streamFixed+length]
	if crc32.Checksum(text, castagnoli) != binary.BigEndian.Uint32(v.buf[streamFixed+length:]) {
		return 0, errors.New("the snapshot header was damaged in transit")
	}
	h := &streamHeader{}
	if err := json.Unmarshal(text, h); err != nil {
		return 0, fmt.Errorf("cannot read the snapshot header: %w", err)
	}
	// Before the first file is created: the data of another cluster must not even reach this disk.
	if err := errors.Join(h.check(), v.check(h)); err != nil {
		return 0, err
	}
	if err := v.kept.resume(h, v.dir); err != nil {
		return 0, err
	}
	v.header, v.buf = h, v.buf[:0]
	return used, v.begin()
}

// begin creates the next file.
func (v *receiver) begin() (err error) {
	if v.next == len(v.header.Files) {
		return nil
	}
	file := v.header.Files[v.next]
	v.f, err = v.fs.Create(v.fs.PathJoin(v.dir, file.Name), vfs.WriteCategoryUnspecified)
	v.left, v.sum = file.Size, crc32.New(castagnoli)
	return err
}

// finish checks that everything has arrived, and makes the directory durable.
func (v *receiver) finish() error {
	if v.err == nil && (v.header == nil || v.next < len(v.header.Files)) {
		v.err = errors.New("the snapshot is truncated")
	}
	if v.err != nil {
		return errors.Join(v.err, v.abandon())
	}
	return syncDir(v.fs, v.dir)
}

// abandon closes the file that is open, if any.
func (v *receiver) abandon() error {
	if v.f == nil {
		return nil
	}
	f := v.f
	v.f = nil
	return f.Close()
}
