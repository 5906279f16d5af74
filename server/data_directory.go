package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/feature"
	"github.com/switchyard-dev/switchyard/internal/legacy"
	"github.com/switchyard-dev/switchyard/internal/membership"
	"github.com/switchyard-dev/switchyard/internal/namespaces"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/upgrade"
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

// CheckDataFormat makes the checks with which a node begins: it returns an error, and says what to do, if this version
// cannot use a data directory. It changes nothing, and does not look for damage. The log may call functions of your own
// (see package store); they are not checked.
func CheckDataFormat(dir string) (DataFormat, error) {
	registry := functions(namespaces.New(nil), nil)
	store := storage.NewInspector(registry)
	store.Missing = func(function string) bool { return !registry.Reserved(function) }
	d, err := upgrade.Inspect(dir, store)
	return DataFormat{int(d.Level), d.Writer(), d.Level == feature.First || d.Migrating}, err
}

// inspectData checks the data directory before the node changes anything. If it has to be migrated, the result is
// raftengine.Options.Adopt.
func inspectData(ctx context.Context, c Config, functions *storage.Registry, security transport) (*raftengine.Description, error) {
	if c.Memory {
		return nil, nil
	}
	d, err := upgrade.Inspect(c.DataDir, storage.NewInspector(functions))
	if err != nil || d.Level != feature.First {
		return nil, err
	}
	// A migration cannot be undone, so it does not begin unless the node can run afterwards.
	if err = c.checkCredentialsOfFirstRelease(); err == nil && c.clustered() {
		err = checkAllStopped(ctx, c, d.Members, security)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s was written by Switchyard %s and has not been changed: %w", c.DataDir, d.Writer(), err)
	}
	return legacy.Adopted(d.Description, c.Cluster.ID, c.Cluster.ReplicaSet), nil
}

// checkCredentialsOfFirstRelease foresees refuseOpen for a store from before there were API keys.
func (c Config) checkCredentialsOfFirstRelease() error {
	rules, err := c.accessRules()
	_, noKeys := os.Stat(filepath.Join(c.DataDir, accessFile))
	if err != nil || c.admitsAnonymous(c.Listen) || rules != nil || c.Access.RootKeyFile != "" || noKeys == nil {
		return err
	}
	return errOpen(c.Listen)
}

// checkAllStopped returns an error if nodes of an earlier release are running. It asks the seeds, and the other members
// of the replica set because this node may be the only seed.
func checkAllStopped(ctx context.Context, c Config, members []engine.Member, security transport) error {
	older := make([]string, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			if m.ID != c.Node.Name && upgrade.RunsOlder(ctx, m.Address, security.dial) {
				older[i] = m.ID
			}
		})
	}
	nodes, err := membership.Peek(c.Cluster.Seeds, c.Cluster.Secret)
	asking.Wait()
	for _, n := range nodes {
		if n.ClusterID == c.Cluster.ID && n.Name != c.Node.Name && n.Supports() < feature.ExtensibleRows {
			older = append(older, n.Name)
		}
	}
	slices.Sort(older)
	if older = slices.DeleteFunc(slices.Compact(older), func(name string) bool { return name == "" }); len(older) > 0 {
		return fmt.Errorf("its migration needs all nodes of earlier versions to be stopped, but these are running: %s; "+
			"stop them, or go back to the earlier version on this node; see docs/upgrading.md", strings.Join(older, ", "))
	}
	return err
}
