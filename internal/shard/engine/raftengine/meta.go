package raftengine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

const (
	metaName     = "meta.json"
	metaCopyName = "meta.copy.json"
	lockName     = "LOCK"
)

// meta is the content of meta.json, which describes the directory.
type meta struct {
	// Format is the version of the directory as a whole; see firstFormat.
	Format int `json:"format"`
	// WrittenBy is the version of the program that has used the directory last, for the error of one that cannot. It is
	// no part of Sum, and is not set in the first format, where earlier releases would leave it out of date.
	WrittenBy string `json:"written_by,omitempty"`
	// Migrating is set from the adoption of a directory of feature.First until the rows record a level.
	Migrating   bool   `json:"migrating,omitempty"`
	ClusterID   string `json:"cluster_id"`
	BucketCount uint32 `json:"bucket_count"`
	// MemberID is this member's identity in its Raft group.
	MemberID string `json:"member_id"`
	// Started says that the log had entries once, or that this member may have confirmed some. From
	// then on an empty log means that data was lost.
	Started bool `json:"started"`
	// Group is the id that the replica set got when it was created. It counts once Started is set.
	// With Quarantined, it is the id of the damaged data that is kept until this member has a vote
	// again.
	Group       string `json:"group,omitempty"`
	Quarantined bool   `json:"quarantined,omitempty"`
	// Several is set while the replica set has other members, which can rebuild this one.
	Several bool `json:"several,omitempty"`
	// Rows is the directory of the rows, empty for "rows". Base is the entry at which they stood
	// when they were taken over from another member. The log need not reach back to it.
	Rows string `json:"rows,omitempty"`
	Base uint64 `json:"base,omitempty"`
	// Recovered is the log entry with which Recover made this member the only one, 0 if that never
	// happened.
	Recovered uint64 `json:"recovered,omitempty"`
	// Damage says why the rows are not to be used: they are damaged, and the others need the log and the
	// vote of this member. Trying is set when they are used all the same, because nobody has better ones.
	Damage string `json:"damage,omitempty"`
	Trying bool   `json:"trying,omitempty"`
	// Sum is the CRC-32C of the fields above, written as text. It reveals a flipped bit that is
	// still valid JSON.
	Sum uint32 `json:"sum"`
	// CopyFirst says that the copy was written before the file, and so never lacks a change that took
	// effect. Earlier versions wrote the file first. It is not part of Sum, which they know.
	CopyFirst bool `json:"copy_first,omitempty"`
	// Others are the other members, a line with address and name for each. A member whose data is damaged
	// asks them whether they can spare it. This is no part of Sum either.
	Others string `json:"others,omitempty"`
	// Former are all members from before Recover, in the format of Others, until another member is added.
	// This is no part of Sum either.
	Former string `json:"former,omitempty"`
	// Forgotten are the identities, a line for each, of members that have stopped because they hold committed
	// entries that their master lacked. This member can be one of them. This is no part of Sum either.
	Forgotten string `json:"forgotten,omitempty"`
}

func (m *meta) sum() uint32 {
	text := fmt.Sprintf("%d|%s|%d|%s|%t", m.Format, m.ClusterID, m.BucketCount, m.MemberID, m.Started)
	// Later fields are added only if they are set. So the sums of older files stay valid.
	if m.Rows != "" || m.Base != 0 {
		text += fmt.Sprintf("|%s|%d|false", m.Rows, m.Base) // "false" is from a field that is gone
	}
	if m.Several || m.Group != "" {
		text += fmt.Sprintf("|%t|%s", m.Several, m.Group)
	}
	if m.Quarantined {
		text += "|quarantined"
	}
	if m.Recovered != 0 {
		text += fmt.Sprintf("|recovered %d", m.Recovered)
	}
	if m.Damage != "" {
		text += fmt.Sprintf("|damage %t %s", m.Trying, m.Damage)
	}
	if m.Migrating {
		text += "|migrating"
	}
	return crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli))
}

func badDirectory(dir, format string, args ...any) error {
	return &shard.Error{Code: shard.InvalidConfig, Err: fmt.Errorf("data directory %s: %w", dir, fmt.Errorf(format, args...))}
}

// openMeta reads meta.json, or creates it in a new directory, and checks it against the options. It
// restores a damaged one from the copy.
func openMeta(fsys vfs.FS, dir string, o *Options) (*meta, error) {
	path := fsys.PathJoin(dir, metaName)
	m, err := readMeta(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return newMeta(fsys, dir, o)
	}
	twin, twinErr := readMeta(fsys, fsys.PathJoin(dir, metaCopyName))
	if restores(twin, err) {
		o.Logger.Warn("restoring a damaged file from its copy", "file", path, "damage", err)
		m, err = twin, nil
	}
	if o.Adopt != nil && (err != nil || m.Format == firstFormat) {
		if m, err = o.adopt(dir, m); err != nil {
			return nil, err
		}
	}
	if errors.Is(err, errDamaged) {
		return nil, badDirectory(dir, "%s: %w", metaName, err)
	}
	if err != nil {
		return nil, badDirectory(dir, "%s cannot be used: %w", metaName, err)
	}
	// The version comes first, because a newer one may give the other fields another meaning.
	if err := m.checkFormat(); err != nil {
		return nil, badDirectory(dir, "%w", err)
	}
	// The name becomes part of a path, and what is found there may be deleted.
	if strings.ContainsAny(m.Rows, `/\`) || m.Rows != "" && !strings.HasPrefix(m.Rows, rowsDir) {
		return nil, badDirectory(dir, "%s names %q as the directory of the rows", metaName, m.Rows)
	}
	if o.ClusterID != "" && m.ClusterID != "" && o.ClusterID != m.ClusterID {
		if m.single() && o.Transport != nil {
			return nil, badDirectory(dir, "it has the data of a single server, which cannot join cluster %s; build a cluster around it with: switchyard cluster init --from %s", o.ClusterID, dir)
		}
		return nil, badDirectory(dir, "it belongs to cluster %s, not to %s", m.ClusterID, o.ClusterID)
	}
	// A member that was away may have missed doublings of the number. If the machine supports them,
	// it checks the number itself once the member has caught up.
	if _, doubles := o.Machine.(engine.Splitter); o.BucketCount != m.BucketCount && !(doubles && engine.Doubled(o.BucketCount, m.BucketCount)) {
		return nil, badDirectory(dir, "it was created with bucket_count %d and cannot be used with %d", m.BucketCount, o.BucketCount)
	}
	if m.Format != firstFormat {
		m.WrittenBy = version.String()
	}
	if m == twin || twinErr != nil || *m != *twin || !m.CopyFirst {
		// A crash came between the two, or one of them is damaged. The copy must not name rows that this
		// start removes.
		if err := m.write(fsys, dir); err != nil {
			return nil, badDirectory(dir, "%s cannot be written: %w", metaName, err)
		}
	}
	return m, nil
}

// restores reports whether the copy of meta.json, which may be nil, can replace a file that was read with err.
func restores(twin *meta, err error) bool {
	return err != nil && isDamage(err) && twin != nil && twin.CopyFirst
}

// DescribeSingle returns the cluster id and the bucket count with which the directory of a single node can become the
// first member of a cluster. It only reads, so the node may be running.
func DescribeSingle(dir string) (clusterID string, buckets uint32, err error) {
	m, err := readMeta(vfs.Default, filepath.Join(dir, metaName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", 0, inDirectory(dir, "it has no data of a server")
	case err != nil:
		return "", 0, inDirectory(dir, "%s cannot be used: %w", metaName, err)
	case !m.single():
		return "", 0, inDirectory(dir, "it already belongs to node %s of a cluster", raftrpc.NameOf(m.MemberID))
	}
	return m.ClusterID, m.BucketCount, nil
}

// single reports whether the directory has never been part of a cluster, whose members have a name in their identity.
func (m *meta) single() bool { return uuid.Validate(m.MemberID) == nil }

func readMeta(fsys vfs.FS, path string) (*meta, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	var m meta
	err = json.Unmarshal(text, &m) // It skips fields of another type, and reads the rest.
	switch {
	case m.checkFormat() != nil:
		// A newer version may have other fields, and sum them up differently. openMeta refuses it with a
		// better message.
	case err != nil:
		return nil, damage(err)
	case m.Sum != m.sum():
		return nil, damage(errors.New("its checksum does not match"))
	}
	return &m, nil
}

func newMeta(fsys vfs.FS, dir string, o *Options) (*meta, error) {
	// Data without meta.json is not a new directory. Starting as one would overwrite what may be
	// the last copy.
	for _, sub := range []string{logDir, rowsDir, snapshotDir} {
		if names, err := fsys.List(fsys.PathJoin(dir, sub)); err == nil && len(names) > 0 {
			return nil, badDirectory(dir, "%s is missing although %s is not empty; %s", metaName, sub, o.advice(nil))
		}
	}
	m := &meta{Format: firstFormat, ClusterID: o.ClusterID, BucketCount: o.BucketCount}
	if o.Transport != nil {
		// The cluster id comes with the first message of a master, or with Bootstrap.
		m.MemberID = raftrpc.NewIdentity(o.Transport.ID())
		// If there is data in quarantine, its replica set is remembered. Until this member has been
		// rebuilt, only that replica set may fill it, and Bootstrap may not create a new one over
		// data that may be needed.
		kept := fsys.PathJoin(dir, quarantineDir)
		_, err := fsys.Stat(kept)
		m.Quarantined = err == nil
		for _, name := range []string{metaName, metaCopyName} {
			if old, err := readMeta(fsys, fsys.PathJoin(kept, name)); err == nil {
				m.Group = old.Group
				break
			}
		}
		return m, m.write(fsys, dir)
	}
	m.MemberID = uuid.NewString()
	if m.ClusterID == "" {
		m.ClusterID = uuid.NewString()
	}
	return m, m.write(fsys, dir)
}

// rowsName returns the name of the directory of the rows.
func (m *meta) rowsName() string {
	if m.Rows == "" {
		return rowsDir
	}
	return m.Rows
}

// write writes the copy first. At every moment the copy is then either the same as the file or one change
// ahead of it, and a change is only begun when both what was and what will be can be started from. So
// the copy can always take the place of a damaged file.
func (m *meta) write(fsys vfs.FS, dir string) error {
	m.Sum, m.CopyFirst = m.sum(), true
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	text = append(text, '\n')
	// The copy comes first, so that it never lacks a change that took effect. A file of Pebble's may change what it is given
	// to write, so each gets bytes of its own.
	if err := writeFile(fsys, dir, metaCopyName, bytes.Clone(text)); err != nil {
		return err
	}
	return writeFile(fsys, dir, metaName, text)
}

// writeFile replaces a small file atomically: after a crash it is either the old or the new one.
func writeFile(fsys vfs.FS, dir, name string, data []byte) (err error) {
	tmp := fsys.PathJoin(dir, name+".tmp")
	f, err := fsys.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	// The content must be on disk before the name points to it. Otherwise a power failure could
	// leave an empty file.
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = fsys.Rename(tmp, fsys.PathJoin(dir, name))
	}
	// Without this the rename itself could be undone after the caller has relied on it.
	if err == nil {
		err = syncDir(fsys, dir)
	}
	return err
}

// makeDir creates a directory and its missing parents, and makes them durable.
func makeDir(fsys vfs.FS, dir string) error {
	if info, err := fsys.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := makeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	// A directory's name is an entry in its parent, so it is the parent that must be synced.
	return syncDir(fsys, parent)
}

func syncDir(fsys vfs.FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// lockDirectory keeps other processes, and other engines in this one, away from the directory.
func lockDirectory(fsys vfs.FS, dir string) (func() error, error) {
	path := fsys.PathJoin(dir, lockName)
	lock, err := fsys.Lock(path)
	if err != nil {
		// The other process may have another working directory, so only an absolute path helps to find it.
		abs, absErr := filepath.Abs(dir)
		if absErr != nil {
			abs = dir
		}
		if errors.Is(err, fs.ErrPermission) && !errors.Is(err, os.ErrExist) {
			return nil, badDirectory(abs, "no permission to write: %v", err)
		}
		return nil, badDirectory(abs, "it is in use by another process (%v); stop that process, or use another directory", err)
	}
	return lock.Close, nil
}
