package server

import (
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// DataFormat describes the format of a data directory.
type DataFormat struct {
	// Level is the feature level that a program has to support in order to open it, 0 if that cannot be told.
	Level int
	// WrittenBy is the version that has used it last, empty if that cannot be told.
	WrittenBy string
	// NeedsMigration says that the next start migrates it, or continues to.
	NeedsMigration bool
}

// CheckDataFormat runs the checks that a node runs at startup. If this version cannot use the data directory, the
// error says what to do. It changes nothing and does not look for damage. Your own functions in the log (see package
// store) are not checked.
func CheckDataFormat(dir string) (DataFormat, error) {
	registry := node.Functions(namespaces.New(nil), nil)
	store := storage.NewInspector(registry)
	store.Missing = func(function string) bool { return !registry.Reserved(function) }
	d, err := upgrade.Inspect(raftengine.Disk{}, dir, store)
	return DataFormat{int(d.Level), d.Writer(), d.Level == feature.First || d.Migrating}, err
}

// rehearse starts and closes a single node in memory, which tries the addresses, the files and the credentials of c.
func rehearse(c Config) error {
	if c.clustered() {
		l, err := node.Listen(nil, c.Cluster.Listen)
		if err != nil {
			return err
		}
		defer l.Close()
	}
	single := DefaultConfig()
	c.Memory, c.Cluster, c.Roles = true, single.Cluster, single.Roles
	s, err := New(c, nil)
	if err != nil {
		return err
	}
	return s.Close()
}

// KnownNodesFile is the file in the data directory with the last known gossip addresses and versions of the other
// nodes. It lets a cluster restart after all of cluster.seeds have been replaced. Losing it is safe: the seeds are tried too.
const KnownNodesFile = node.KnownNodesFile
