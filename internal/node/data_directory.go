package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/legacy"
	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// inspectData checks the data directory before the node changes anything. If it has to be migrated, the result is
// raftengine.Options.Adopt.
func inspectData(c Options, functions *storage.Registry, rehearse func() error, logger *slog.Logger) (*raftengine.Description, error) {
	if !c.hasDirectory() {
		return nil, nil
	}
	d, err := upgrade.Inspect(c.Disk, c.Engine.Dir, storage.NewInspector(functions))
	if err != nil || d.Level != feature.First {
		return nil, err
	}
	if err = rehearse(); err == nil && c.ClusterID != "" {
		err = checkAllStopped(c, d.Members, logger)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s was written by Switchyard %s and has not been changed: %w", c.Engine.Dir, d.Writer(), err)
	}
	return legacy.Adopted(d.Description, c.ClusterID, c.ReplicaSet), nil
}

// checkAllStopped returns an error if nodes of an earlier release are running.
func checkAllStopped(c Options, members []engine.Member, logger *slog.Logger) error {
	security, err := newTransport(c.TLS, strings.Split(c.Roles.String(), ","), nil, slog.New(slog.DiscardHandler))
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
			if m.ID != c.Name && upgrade.RunsOlder(ctx, m.Address, security.dial) {
				older[i] = m.ID
			}
		})
	}
	asking.Wait()
	other := func(n membership.Node) bool { return n.ClusterID == c.ClusterID && n.Name != c.Name }
	isOlder := func(n membership.Node) bool { return other(n) && n.Supports() < feature.ExtensibleRows }
	var nodes []membership.Node
	if older = slices.DeleteFunc(older, func(name string) bool { return name == "" }); len(older) == 0 {
		// A newer node with data has made this check before.
		gossip := membership.Options{
			Listen: c.Gossip.Listen, Seeds: c.Gossip.Seeds, Secret: c.Gossip.Secret, OtherSecrets: c.Gossip.OtherSecrets,
			Detection: c.Gossip.Detection, Logger: logger,
		}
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
