package raftengine

import (
	"cmp"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// The format in meta.json is the feature level of the directory, because every release refuses a format that it does not
// know before it changes anything. Only the levels before feature.ExtensibleRows share one.
const firstFormat = 1

func (m *meta) level() feature.Level { return max(feature.Level(m.Format), feature.Base) }

// checkFormat refuses a directory of a format that this program does not know.
func (m *meta) checkFormat() error {
	if m.Format <= firstFormat || m.Format >= int(feature.ExtensibleRows) && m.Format <= int(feature.Newest) {
		return nil
	}
	return fmt.Errorf("it was written by %.80s, and has format version %d, which Switchyard %s does not support; nothing was changed; use the version that wrote it, or a newer one",
		m.writer(), m.Format, version.String())
}

// writer names the version that has used the directory last.
func (m *meta) writer() string {
	if m.WrittenBy == "" {
		return "a newer version"
	}
	return "Switchyard " + m.WrittenBy
}

// noteLevel records the level of the rows in meta.json. That has to happen before the next command is applied, which may
// write what only this level has.
func (e *Engine) noteLevel() error {
	machine, ok := e.opts.Machine.(engine.Leveled)
	if !ok || machine.Level() == 0 {
		return nil
	}
	return e.updateMeta(func(m *meta) {
		m.Format, m.Migrating, m.WrittenBy = max(m.Format, int(machine.Level())), false, version.String()
	})
}

// Description is what meta.json says about a directory.
type Description struct {
	// Level is the feature level, and WrittenBy the version that has used the directory last, if it has said so.
	Level     feature.Level
	WrittenBy string
	// Migrating says that rows of an earlier level may be left.
	Migrating bool

	ClusterID   string
	BucketCount uint32
	// MemberID is the member's identity, and Group the id of its replica set.
	MemberID, Group string
	// Started says that the log had entries once.
	Started bool
	// Rows is the directory of the rows if it is not the usual one, and Base the entry at which they were taken over.
	Rows string
	Base uint64
}

// Single reports whether the directory has never been part of a cluster.
func (d *Description) Single() bool { return (&meta{MemberID: d.MemberID}).single() }

func (m *meta) describe() Description {
	return Description{
		Level: m.level(), WrittenBy: m.WrittenBy, Migrating: m.Migrating, ClusterID: m.ClusterID, BucketCount: m.BucketCount,
		MemberID: m.MemberID, Group: m.Group, Started: m.Started, Rows: m.Rows, Base: m.Base,
	}
}

// adopt returns the meta.json with which the migration of a directory begins. found is the present one, if this version can
// read it. Writing the result locks the earlier release out, so whatever would end this start is found out first.
func (o *Options) adopt(dir string, found *meta) (*meta, error) {
	d, m := o.Adopt, *cmp.Or(found, &meta{})
	m.Format, m.Migrating = int(d.Level), true
	m.ClusterID, m.BucketCount, m.MemberID, m.Group, m.Started, m.Rows, m.Base = d.ClusterID, d.BucketCount, d.MemberID, d.Group, d.Started, d.Rows, d.Base
	switch name := raftrpc.NameOf(m.MemberID); {
	case m.single():
	case o.Transport == nil:
		return nil, badDirectory(dir, "it belongs to a node of a cluster; start it with its cluster configuration")
	case name != o.Transport.ID():
		return nil, badDirectory(dir, "it belongs to member %s of its group, not to %s", name, o.Transport.ID())
	}
	return &m, nil
}

var _ raftrpc.HeartbeatStreamer = (*Engine)(nil)

// StreamsHeartbeats implements raftrpc.HeartbeatStreamer.
func (e *Engine) StreamsHeartbeats() bool { return e.meta.Load().level() >= feature.Sixth }
