package server

import (
	"context"
	"fmt"
	"log/slog"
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
func inspectData(c Config, functions *storage.Registry, logger *slog.Logger) (*raftengine.Description, error) {
	if c.Memory || c.clustered() && !c.has(RoleStorage) {
		return nil, nil
	}
	d, err := upgrade.Inspect(c.DataDir, storage.NewInspector(functions))
	if err != nil || d.Level != feature.First {
		return nil, err
	}
	// A migration cannot be undone, so it does not begin unless the node can run afterwards.
	if err = rehearse(c); err == nil && c.clustered() {
		err = checkAllStopped(c, d.Members, logger)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s was written by Switchyard %s and has not been changed: %w", c.DataDir, d.Writer(), err)
	}
	return legacy.Adopted(d.Description, c.Cluster.ID, c.Cluster.ReplicaSet), nil
}

// rehearse starts and closes a single node in memory, which tries the addresses, the files and the credentials of c.
func rehearse(c Config) error {
	if c.clustered() {
		l, err := listenForNodes(c)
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

// checkAllStopped returns an error if nodes of an earlier release are running.
func checkAllStopped(c Config, members []engine.Member, logger *slog.Logger) error {
	security, err := newTransport(c.Cluster.TLS, c.Roles, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	// The members are asked too, in case they gossip with another secret.
	older := make([]string, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			if m.ID != c.Node.Name && upgrade.RunsOlder(ctx, m.Address, security.dial) {
				older[i] = m.ID
			}
		})
	}
	asking.Wait()
	other := func(n membership.Node) bool { return n.ClusterID == c.Cluster.ID && n.Name != c.Node.Name }
	isOlder := func(n membership.Node) bool { return other(n) && n.Supports() < feature.ExtensibleRows }
	var nodes []membership.Node
	if older = slices.DeleteFunc(older, func(name string) bool { return name == "" }); len(older) == 0 {
		// A newer node with data has made this check before.
		gossip := membership.Options{Listen: c.Cluster.Gossip, Seeds: c.Cluster.Seeds, Secret: c.Cluster.Secret, Detection: c.Cluster.Detection, Logger: logger}
		nodes, err = membership.Peek(ctx, gossip, func(n membership.Node) bool { return isOlder(n) || other(n) && n.Levels.Stored != 0 })
	}
	for _, n := range nodes {
		if isOlder(n) {
			older = append(older, n.Name)
		}
	}
	if len(older) > 0 {
		return fmt.Errorf("its migration needs all nodes of earlier versions to be stopped, but these are running, or were a moment ago: %s; "+
			"stop them and any others, or go back to the earlier version on this node; see docs/upgrading.md", strings.Join(older, ", "))
	}
	return err
}
