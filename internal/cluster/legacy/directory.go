package legacy

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// metaFile is meta.json at level 1.
type metaFile struct {
	Format      int    `json:"format"`
	ClusterID   string `json:"cluster_id"`
	BucketCount uint32 `json:"bucket_count"`
	MemberID    string `json:"member_id"`
	Started     bool   `json:"started"`
	Rows        string `json:"rows"`
	Base        uint64 `json:"base"`
	// Mute says that the member began without data and has not caught up, so that it must not vote.
	Mute bool   `json:"mute"`
	Sum  uint32 `json:"sum"`
	// CopyFirst is set by every later release.
	CopyFirst bool `json:"copy_first"`
}

func readMetaFile(disk raftengine.Disk, path string) (m metaFile, ok bool) {
	text, err := disk.ReadFile(path)
	ok = err == nil && json.Unmarshal(text, &m) == nil && m.Format == 1
	return m, ok
}

// Describe reads the meta.json of a directory that only 15dfdb1 has used. ok is false for any other.
func Describe(disk raftengine.Disk, dir string) (d raftengine.Description, ok bool) {
	m, ok := readMetaFile(disk, filepath.Join(dir, "meta.json"))
	_, copied := readMetaFile(disk, filepath.Join(dir, "meta.copy.json"))
	text := fmt.Sprintf("%d|%s|%d|%s|%t", m.Format, m.ClusterID, m.BucketCount, m.MemberID, m.Started)
	if m.Rows != "" || m.Base != 0 || m.Mute {
		text += fmt.Sprintf("|%s|%d|%t", m.Rows, m.Base, m.Mute)
	}
	if !ok || copied || m.CopyFirst || m.Sum != crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)) {
		return d, false
	}
	if m.Mute {
		// Today such a member has a new identity, to which the master gives the vote once it has caught up.
		m.MemberID = raftrpc.NewIdentity(m.MemberID)
	}
	return raftengine.Description{
		Level: feature.First, ClusterID: m.ClusterID, BucketCount: m.BucketCount, MemberID: m.MemberID, Started: m.Started, Rows: m.Rows, Base: m.Base,
	}, true
}

// Adopted returns how a directory of level 1 is described once its migration has begun. Neither earlier release can follow
// the log from there on, so it is at the first level that they refuse.
func Adopted(d raftengine.Description, cluster, replicaSet string) *raftengine.Description {
	d.Level = feature.ExtensibleRows
	if !d.Single() && d.Group == "" {
		// All members have to come to the same id, without asking each other.
		d.Group = uuid.NewSHA1(uuid.Nil, []byte(cluster+"\x00"+replicaSet)).String()
	}
	return &d
}

// Detector is an engine.Inspector that looks for data of level 1. meta.json alone does not tell, because 1c08e9f6
// rewrites it before it fails on the rest.
type Detector struct {
	// Found says that there is some.
	Found bool
	// large is the first command in the log that may write a larger value than later releases allow.
	large error
}

// Includes reports whether the directory is of level 1, given what the Detector was shown of it. An error says that it
// is, but cannot be migrated as it stands.
func (f *Detector) Includes(d raftengine.Description) (bool, error) {
	unnamed := d.Started && !d.Single() && d.Group == "" // every later release gives its replica sets an id
	if d.Level > feature.Base || d.Level != feature.First && !f.Found && !unnamed {
		return false, nil
	}
	return true, f.large
}

func (f *Detector) InspectRows(r engine.Reader) (refusal error) {
	_ = storage.ScanAll(r, rows.SpaceMeta, func(row storage.Row) bool {
		_, err := decodeMeta(row.Value)
		if f.Found = f.Found || err == nil; errors.Is(err, errPrehistoric) {
			refusal = fmt.Errorf("partition %q: %w", row.Key, err)
		}
		return refusal == nil
	})
	return refusal
}

func (f *Detector) InspectCommand(cmd *engine.Command) error {
	const maxValue = 16 << 20
	if c, ok := commands[cmd.Function]; ok {
		f.Found = f.Found || cmd.Function != fnDrop && c.known(cmd.Args) == nil
	} else if cmd.Bucket != 0 && len(cmd.Args) > maxValue && f.large == nil {
		f.large = fmt.Errorf("its log has a call of %q with more than 16 MiB, which only 15dfdb1 can carry out; start that release and stop it with SIGTERM first", cmd.Function)
	}
	return nil
}
