package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// After "switchyard recover", the former members of a replica set may still be running, or come back. Nodes
// therefore ask the other nodes of their replica set which group they belong to. engine.Claim decides who stops.

const (
	// rivalPause is the time between two rounds of questions.
	rivalPause = time.Second
	// rivalTimeout is how long a starting member waits to see whether a rival group elects a master.
	rivalTimeout = 5 * time.Second
)

// neighbour is another node of this node's replica set, with its answer.
type neighbour struct {
	name, address string
	alive         bool // according to gossip
	claim         engine.Claim
	err           error
}

// checkRivals fails if this node's member is the only one of its group and a rival group is serving. Such a member
// is the master as soon as it is open, so it has to ask before any router can reach it.
func (n *Member) checkRivals(ctx context.Context) error {
	s := n.Storage.Status()
	if len(s.Members) != 1 || !s.MembersHoldRows() {
		return nil
	}
	undecided := func(b neighbour) bool {
		return b.err != nil && b.alive && engine.Generation(s.Group) > 0 || engine.Rivals(s.Group, b.claim.Group)
	}
	for end := time.Now().Add(rivalTimeout); ; {
		neighbours := n.askNeighbours(ctx, s)
		if err := n.yield(engine.Claim{Group: s.Group, Alone: true}, neighbours); err != nil {
			return err
		}
		// If this member was their master until a moment ago, the others are in the middle of an election.
		if !slices.ContainsFunc(neighbours, undecided) || time.Now().After(end) {
			return nil
		}
		if !pace.Sleep(ctx, rivalPause/10) {
			return ctx.Err()
		}
	}
}

// watchRivals stops this node's member when it has to yield to a rival group.
func (n *Member) watchRivals(ctx context.Context) {
	changes := n.Members.Subscribe(0)
	defer changes.Close()
	tick := cadence.Next(rivalPause)
	var served time.Time
	for {
		if s := n.Storage.Status(); s.Group != "" {
			neighbours := n.askNeighbours(ctx, s)
			own := n.Storage.Status().Claim()
			if own.Serving || slices.ContainsFunc(neighbours, func(b neighbour) bool { return b.claim.Group == own.Group && b.claim.Serving }) {
				served = time.Now()
			}
			// A group must not lose its claim over an election.
			own.Serving = time.Since(served) < rivalTimeout
			if n.yield(own, neighbours) != nil {
				return // the store has failed with this error, which ends the node
			}
		}
		select {
		case <-changes.C():
		case <-tick:
			tick = cadence.Next(rivalPause)
		case <-ctx.Done():
			return
		}
	}
}

// askNeighbours asks all nodes that may hold data of this node's replica set.
func (n *Member) askNeighbours(ctx context.Context, s engine.Status) []neighbour {
	var all []neighbour
	add := func(name, address string, alive bool) {
		if address != n.Address() && !slices.ContainsFunc(all, func(b neighbour) bool { return b.name == name && b.address == address }) {
			all = append(all, neighbour{name: name, address: address, alive: alive})
		}
	}
	for _, node := range n.Members.View().Nodes() {
		if node.ReplicaSet == n.config.ReplicaSet {
			add(node.Name, node.InternalAddress, true)
		}
	}
	// Gossip may not have found the former members yet, or may refuse this node because its name is taken.
	if !n.isolated(s) {
		for _, m := range s.Former {
			add(m.ID, m.Address, false)
		}
	}
	var asking sync.WaitGroup
	for i := range all {
		b := &all[i]
		asking.Go(func() { b.claim, b.err = n.raft.Claim(ctx, b.name, b.address) })
	}
	asking.Wait()
	return all
}

// isolated reports whether this node runs a recovered copy without seeds and at a new address. The cluster will
// never meet it.
func (n *Member) isolated(s engine.Status) bool {
	return len(n.config.Gossip.Seeds) == 0 && !slices.ContainsFunc(s.Former, func(m engine.Member) bool { return m.Address == n.Address() })
}

// yield stops the store and returns the reason, if a neighbour has the better claim.
func (n *Member) yield(own engine.Claim, neighbours []neighbour) error {
	i := slices.IndexFunc(neighbours, func(b neighbour) bool { return own.YieldsTo(b.claim) })
	if i < 0 {
		return nil
	}
	c, rival := n.config, neighbours[i]
	what := "this member was recovered with \"switchyard recover\", but the replica set is still running without it"
	if engine.Generation(own.Group) < engine.Generation(rival.claim.Group) {
		what = "the replica set was recovered from another member, and this node has data from before that"
	}
	why := fmt.Errorf("replica set %[1]s: %[2]s (reported by %[3]s at %[4]s). Serving both would lose acknowledged tasks, so this node stops and keeps its data, which may include tasks that the others lack. "+
		"To rejoin, move %[5]s away, start the node, and if it is not a member run: switchyard shard add-member %[1]s %[6]s. "+
		"To use this data instead of theirs, stop all nodes of the replica set and run: switchyard recover %[5]s",
		c.ReplicaSet, what, rival.name, rival.address, c.Engine.Dir, c.Name)
	n.Storage.HoldBack(why)
	return &shard.Error{Code: shard.StoreFailed, Err: why}
}
