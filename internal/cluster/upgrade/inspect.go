package upgrade

import (
	"cmp"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/legacy"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Directory is what Inspect has found. Its Level is feature.First if it needs a migration, and 0 if it is new.
type Directory struct {
	raftengine.Description
	// Members are those of its replica set.
	Members []engine.Member
}

// Writer returns the version that has used the directory last, as far as that is known.
func (d *Directory) Writer() string {
	// Later versions leave no trace at level 2, so that 1c08e9f6 can take the directory back.
	if d.Level == feature.Base {
		return feature.Base.Release() + " or later"
	}
	return cmp.Or(d.WrittenBy, d.Level.Release())
}

// Inspect checks every format in a data directory without changing anything. The error says why this program cannot use
// the directory, and what to do. Damage is not its subject.
func Inspect(disk raftengine.Disk, dir string, store *storage.Inspector) (d Directory, err error) {
	var ok bool
	if d.Description, ok = legacy.Describe(disk, dir); !ok {
		if d.Description, ok, err = raftengine.Describe(disk, dir); err != nil {
			return d, err
		}
	}
	var old legacy.Detector
	if d.Members, err = raftengine.Inspect(disk, dir, d.Description, inspectors{store, partitions{}, &old}); err != nil {
		return d, err
	}
	first, err := old.Includes(d.Description)
	if first && ok {
		d.Level = feature.First
	}
	if err != nil {
		return d, &shard.Error{Code: shard.StoreFailed, Err: fmt.Errorf("data directory %s: %w; nothing was changed", dir, err)}
	}
	return d, nil
}

// partitions checks the meta rows of the partitions. All other rows of a partition are written together with that one.
type partitions struct{}

func (partitions) InspectCommand(*engine.Command) error { return nil }

func (partitions) InspectRows(r engine.Reader) (newer error) {
	_ = storage.ScanAll(r, rows.SpaceMeta, func(row storage.Row) bool {
		if err := rows.KnownMeta(row.Value); err != nil && err != rows.ErrNotMigrated {
			newer = fmt.Errorf("partition %q: %w", row.Key, err)
		}
		return newer == nil
	})
	return newer
}

// inspectors shows everything to each of its elements, until one refuses.
type inspectors []engine.Inspector

func (all inspectors) InspectRows(r engine.Reader) error {
	return all.each(func(i engine.Inspector) error { return i.InspectRows(r) })
}

func (all inspectors) InspectCommand(cmd *engine.Command) error {
	return all.each(func(i engine.Inspector) error { return i.InspectCommand(cmd) })
}

func (all inspectors) each(fn func(engine.Inspector) error) error {
	for _, i := range all {
		if err := fn(i); err != nil {
			return err
		}
	}
	return nil
}
