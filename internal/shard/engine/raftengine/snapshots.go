package raftengine

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

const (
	snapshotMeta    = "snapshot.json"
	snapshotRows    = "rows"
	snapshotTmp     = "tmp-"
	snapshotVersion = 1
	// maxSends is how often one snapshot is sent before a new one is taken. The sender verifies
	// only tables, and damage in another file would keep members waiting until enough has been
	// logged for the next. One snapshot too many costs little, because its tables are links.
	maxSends = 3
)

// snapshotStore keeps the newest snapshot in a directory of its own: a Pebble checkpoint, and a
// file with its position in the log. A new one is created, or received from another member, in a
// directory tmp-…, synced, and renamed. Only then is the old one removed, and not before it has
// been sent to the end. So there is a complete snapshot at every moment.
type snapshotStore struct {
	fs  vfs.FS
	dir string
	// What the header of a received snapshot must match, and what that of a sent one says.
	clusterID   func() string
	bucketCount uint32
	doubles     bool // the machine can handle a number of buckets that was doubled

	// withheld says that the rows in the snapshots may be damaged, so none is handed to another member.
	withheld bool
	// damaged is called with the name of a damaged table that has kept a snapshot from being sent.
	damaged func(name string, err error)
	// kept is what has arrived of a snapshot from another member.
	kept *keptTables
	// index is that of newest. It is part of the member's status, which must not wait for mu: removing a large snapshot takes
	// seconds, and routers would take the member for lost.
	index atomic.Uint64

	mu     sync.Mutex
	newest *raft.SnapshotMeta
	// source are the rows of which newest is a checkpoint, or nil if it was received or found at the start. An open
	// store never uses the name of a table twice, so its checkpoints share an origin. Any other snapshot has its own.
	source *rows
	origin string
	// installing means that the next snapshot comes from another member. Raft calls Create for both
	// kinds, without saying which it is.
	installing bool
	// open counts the readers of each snapshot by id. doomed are the snapshots to remove after
	// their last reader.
	open   map[string]int
	doomed map[string]bool
	pinned pinnedSnapshot
	// pinFrom is the lowest index of a snapshot that may be pinned.
	pinFrom uint64
	// sends counts how often the newest snapshot was sent, successfully or not. From maxSends on,
	// renew is called after each time. It must not block.
	sends int
	renew func()
	// live is the position of the rows while Raft starts. They are as good as a snapshot, so Raft
	// starts from there and not from an older checkpoint. Afterwards it is reset, because it cannot
	// be sent to another member.
	live *raft.SnapshotMeta
}

// snapshotFile is the content of snapshot.json.
type snapshotFile struct {
	Version     int                `json:"version"`
	Index       uint64             `json:"index"`
	Term        uint64             `json:"term"`
	Members     raft.Configuration `json:"members"`
	MembersFrom uint64             `json:"members_from"`
}

// openSnapshots finds the newest snapshot and removes what a crash has left of others.
func openSnapshots(fsys vfs.FS, dir string) (*snapshotStore, error) {
	s := &snapshotStore{fs: fsys, dir: dir, open: make(map[string]int), doomed: make(map[string]bool), origin: rand.Text()}
	s.kept = &keptTables{fs: fsys, dir: fsys.PathJoin(dir, keptDir)}
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	names, err := fsys.List(dir)
	if err != nil {
		return nil, err
	}
	var old []string
	for _, name := range names {
		if strings.HasPrefix(name, snapshotTmp) {
			old = append(old, name)
			continue
		}
		// A snapshot gets its name only once it is complete, so one that cannot be read is damaged.
		// That is for the operator to decide, because the log may not reach back far enough without
		// it.
		m, err := s.read(name)
		if err != nil {
			return nil, fmt.Errorf("snapshot %s cannot be read: %w; move its directory away to start without it", fsys.PathJoin(dir, name), err)
		}
		// There are two if a crash came between the rename of the new one and the removal of the
		// old one.
		if s.newest == nil || m.Index > s.newest.Index {
			if s.newest != nil {
				old = append(old, s.newest.ID)
			}
			s.setNewest(m)
		} else {
			old = append(old, name)
		}
	}
	for _, name := range old {
		if err := s.remove(name); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// dropBeyond removes a snapshot that is further than the rows, which stand at index. It came from
// another member, and a crash came before its rows were installed. Raft must not start from it,
// because the rows lack those entries. The log continues from the rows, and the master sends again
// what is missing.
func (s *snapshotStore) dropBeyond(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil || s.newest.Index <= index {
		return nil
	}
	id := s.newest.ID
	s.setNewest(nil)
	return errors.Join(s.remove(id), syncDir(s.fs, s.dir))
}

var errNewerSnapshot = errors.New("written by a newer version")

func (s *snapshotStore) read(name string) (*raft.SnapshotMeta, error) {
	f, err := s.fs.Open(s.fs.PathJoin(s.dir, name, snapshotMeta))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var sf snapshotFile
	if err := json.NewDecoder(f).Decode(&sf); err != nil {
		return nil, damage(err)
	}
	if sf.Version > snapshotVersion {
		// This is deliberately not reported as damage: a downgrade must not get intact data quarantined.
		return nil, fmt.Errorf("%w: it has format version %d, but this version of Switchyard supports %d", errNewerSnapshot, sf.Version, snapshotVersion)
	}
	return snapshotMetaOf(name, sf.Index, sf.Term, sf.Members, sf.MembersFrom), nil
}

func snapshotMetaOf(id string, index, term uint64, members raft.Configuration, from uint64) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: id, Index: index, Term: term,
		Configuration: members, ConfigurationIndex: from,
	}
}

// List implements raft.SnapshotStore. It returns the one snapshot that Raft should know.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.live != nil:
		return []*raft.SnapshotMeta{s.live}, nil
	case s.pinned.active():
		return []*raft.SnapshotMeta{new(s.pinned.meta)}, nil
	case s.newest != nil:
		return []*raft.SnapshotMeta{s.newest}, nil
	}
	return nil, nil
}

// tableBytes returns the size of the tables in the newest snapshot. It leaves out what cannot be read.
func (s *snapshotStore) tableBytes() (total uint64) {
	s.mu.Lock()
	newest := s.newest
	s.mu.Unlock()
	if newest == nil {
		return 0
	}
	dir := s.fs.PathJoin(s.dir, newest.ID, snapshotRows)
	names, _ := s.fs.List(dir)
	for _, name := range names {
		if _, isTable := tableNumber(name); !isTable {
			continue
		}
		if file, err := s.fs.Stat(s.fs.PathJoin(dir, name)); err == nil {
			total += uint64(file.Size())
		}
	}
	return total
}

// setLive sets the position of the rows while Raft starts, and nil afterwards.
func (s *snapshotStore) setLive(m *raft.SnapshotMeta) {
	s.mu.Lock()
	s.live = m
	s.mu.Unlock()
}

// newestIndex returns the log index of the newest snapshot, 0 for none.
func (s *snapshotStore) newestIndex() uint64 { return s.index.Load() }

func (s *snapshotStore) setNewest(m *raft.SnapshotMeta) {
	s.newest = m
	if m == nil {
		s.index.Store(0)
	} else {
		s.index.Store(m.Index)
	}
}

// setInstalling sets whether the next snapshot comes from another member.
func (s *snapshotStore) setInstalling(yes bool) {
	s.mu.Lock()
	s.installing = yes
	s.mu.Unlock()
}

func (s *snapshotStore) isInstalling() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.installing
}

// openIndexes returns the log indexes of the snapshots that are being sent.
func (s *snapshotStore) openIndexes() (indexes []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.open {
		// The id contains the index at which the snapshot was requested; see Create.
		var at, term uint64
		if _, err := fmt.Sscanf(id, "%d-%d", &at, &term); err == nil {
			indexes = append(indexes, at)
		}
	}
	return indexes
}

// Create implements raft.SnapshotStore: it begins a snapshot.
func (s *snapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, members raft.Configuration, from uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	// Zero padding makes the names sort by index.
	id := fmt.Sprintf("%020d-%d", index, term)
	sink := &sink{s: s, meta: snapshotMetaOf(id, index, term, members, from), tmp: s.fs.PathJoin(s.dir, snapshotTmp+id)}
	// An earlier attempt at the same index may have left files behind.
	if err := s.fs.RemoveAll(sink.tmp); err != nil {
		return nil, err
	}
	if err := s.fs.MkdirAll(sink.tmp, 0o700); err != nil {
		return nil, err
	}
	s.mu.Lock()
	installing := s.installing
	s.mu.Unlock()
	// Only a snapshot from the master arrives as bytes. A local one is a checkpoint, which creates its own directory.
	if installing {
		dir := s.fs.PathJoin(sink.tmp, snapshotRows)
		if err := s.fs.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		sink.in = &receiver{fs: s.fs, dir: dir, check: s.check, kept: s.kept}
	}
	return sink, nil
}

// check refuses the snapshot of another cluster.
func (s *snapshotStore) check(h *streamHeader) error {
	if ours := s.clusterID(); h.ClusterID != ours {
		return fmt.Errorf("the snapshot belongs to cluster %q, but this member belongs to cluster %q", h.ClusterID, ours)
	}
	if h.BucketCount != s.bucketCount && !(s.doubles && engine.Doubled(h.BucketCount, s.bucketCount)) {
		return fmt.Errorf("the snapshot has bucket_count %d, but this member has %d", h.BucketCount, s.bucketCount)
	}
	return nil
}

// sink is a snapshot that is not complete yet.
type sink struct {
	s      *snapshotStore
	meta   *raft.SnapshotMeta
	tmp    string
	in     *receiver // of a snapshot from another member
	source *rows     // of a checkpoint
	done   bool
}

func (k *sink) ID() string { return k.meta.ID }

// Write takes the next bytes of a snapshot from another member.
func (k *sink) Write(b []byte) (int, error) {
	if k.in == nil {
		return 0, errors.New("a local snapshot cannot be written as a byte stream")
	}
	return k.in.Write(b)
}

// Close completes the snapshot and replaces the previous one.
func (k *sink) Close() (err error) {
	if k.done {
		return nil
	}
	k.done = true
	s := k.s
	defer func() {
		if err != nil {
			// On a full disk every attempt would otherwise leave another copy, and keep the disk
			// full.
			err = errors.Join(err, s.fs.RemoveAll(k.tmp))
		}
	}()
	if k.in != nil {
		if err := k.in.finish(); err != nil {
			return err
		}
	}
	if err := s.kept.drop(); err != nil {
		return err
	}
	if err := s.writeMeta(k.tmp, k.meta); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if k.in != nil {
		// Raft is about to drop the log.
		s.pinFrom = k.meta.Index
		s.unpin()
	}
	old := s.newest
	// The log may have been truncated up to the later one already.
	if old != nil && old.Index > k.meta.Index {
		return fmt.Errorf("a snapshot already exists at entry %d, which is later than %d", old.Index, k.meta.Index)
	}
	final := s.fs.PathJoin(s.dir, k.meta.ID)
	if old != nil && old.ID == k.meta.ID {
		if s.open[old.ID] > 0 {
			// The old one is being sent, and is as good as this one.
			return s.fs.RemoveAll(k.tmp)
		}
		// Both have the same name, so the old one must go before the rename. If a crash comes in
		// between, the rows and the log still have everything.
		if err := s.remove(old.ID); err != nil {
			return err
		}
	}
	if k.source == nil || k.source != s.source {
		s.origin = rand.Text()
	}
	s.source = nil // until the snapshot is in place
	if err := s.fs.Rename(k.tmp, final); err != nil {
		return err
	}
	// Raft truncates the log as soon as this returns. The snapshot has to be durable by then.
	if err := syncDir(s.fs, s.dir); err != nil {
		return err
	}
	s.setNewest(k.meta)
	s.sends = 0
	s.source = k.source
	if old == nil || old.ID == k.meta.ID {
		return nil
	}
	if s.open[old.ID] > 0 {
		s.doomed[old.ID] = true
		return nil
	}
	return s.remove(old.ID)
}

// remove deletes a snapshot. It first gives the directory the name of an incomplete one. Otherwise
// a process that is killed half-way would leave what looks like a damaged snapshot, and the next
// start would refuse it.
func (s *snapshotStore) remove(name string) error {
	dir := s.fs.PathJoin(s.dir, name)
	if !strings.HasPrefix(name, snapshotTmp) {
		gone := s.fs.PathJoin(s.dir, snapshotTmp+"old-"+name)
		if err := errors.Join(s.fs.RemoveAll(gone), s.fs.Rename(dir, gone)); err != nil {
			return err
		}
		dir = gone
	}
	return s.fs.RemoveAll(dir)
}

// writeMeta writes the position of a snapshot into its directory.
func (s *snapshotStore) writeMeta(dir string, m *raft.SnapshotMeta) error {
	text, err := json.MarshalIndent(snapshotFile{
		Version: snapshotVersion, Index: m.Index, Term: m.Term,
		Members: m.Configuration, MembersFrom: m.ConfigurationIndex,
	}, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(s.fs, dir, snapshotMeta, append(text, '\n'))
}

// settle corrects the position of the newest snapshot. A checkpoint may include later entries than
// the index under which it was requested.
func (s *snapshotStore) settle(id string, at position, members raft.Configuration, from uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil || s.newest.ID != id {
		// The snapshot has been replaced or dropped in the meantime.
		return nil
	}
	m := snapshotMetaOf(id, at.index, at.term, members, from)
	if err := s.writeMeta(s.fs.PathJoin(s.dir, id), m); err != nil {
		return err
	}
	s.setNewest(m)
	return nil
}

// Cancel removes the incomplete snapshot.
func (k *sink) Cancel() error {
	if k.done {
		// Raft may cancel a sink that is already closed or cancelled.
		return nil
	}
	k.done = true
	var err error
	if k.in != nil {
		err = k.in.abandon()
		// The fault is not with the connection. It may be a full disk, which the tables would keep full.
		if k.in.err != nil {
			err = errors.Join(err, k.s.kept.drop())
		}
	}
	return errors.Join(err, k.s.fs.RemoveAll(k.tmp))
}

// checkpoint is the raft.FSMSnapshot: it takes a Pebble checkpoint.
type checkpoint struct{ e *Engine }

// Persist runs while further entries are being applied. When it returns, the rows on disk include
// at least everything up to the snapshot's index, so the log may be truncated there.
func (c *checkpoint) Persist(s raft.SnapshotSink) error {
	k, ok := s.(*sink)
	if !ok {
		return fmt.Errorf("unexpected snapshot sink type %T", s)
	}
	start := time.Now()
	rows := c.e.enter()
	if rows == nil {
		return errClosed()
	}
	defer rows.views.Leave()
	if _, err := pebblerows.PrimeCheckpoint(rows.db); err != nil {
		return err
	}
	// A checkpoint consists of tables, so rows that are only in memory would be missing from it.
	// The log is about to lose them.
	if err := c.e.flush(rows); err != nil {
		return err
	}
	if err := rows.db.Checkpoint(k.s.fs.PathJoin(k.tmp, snapshotRows)); err != nil {
		return err
	}
	k.source = rows
	c.e.metrics.snapshot(time.Since(start))
	return nil
}

func (c *checkpoint) Release() {}
