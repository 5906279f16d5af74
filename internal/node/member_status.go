package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Status is nil once the node knows the cluster and the store's buckets, and no migration or restore is running.
func (n *Member) Status() error {
	return cmp.Or(n.reachStatus(), n.upgrades.Ready(), n.backups.Ready())
}

func (n *Member) reachStatus() error {
	if err := n.deaf.Load(); err != nil {
		return *err
	}
	if err := n.Members.Misplaced(); err != nil {
		return reason.New(codes.Internal, reason.Internal, nil, "%v", err)
	}
	if n.Storage != nil {
		if s := n.Storage.Status(); s.State == engine.Failed {
			return s.Err
		}
	}
	if !n.config.Roles.Has(membership.Frontend) && !n.config.Roles.Has(membership.Matching) {
		return n.storageStatus()
	}
	if n.opened.Load() {
		return nil
	}
	if err := n.damaged(); err != nil {
		return err
	}
	select {
	case <-n.Members.Joined():
	default:
		if err := n.Members.Refusal(); err != nil {
			return reason.New(codes.Unavailable, reason.NotReady, nil, "the node has not joined the cluster: %v", err)
		}
		return reason.New(codes.Unavailable, reason.NotReady, nil, "the node has not reached any other node yet; it is trying cluster.seeds and previously known nodes. If none of them is running, add a running node to cluster.seeds and restart this one")
	}
	for b := shard.BucketID(1); b <= shard.BucketID(n.Router.BucketCount()); b++ {
		if _, err := n.Router.Route(b); err == nil {
			n.opened.Store(true)
			return nil
		}
	}
	if n.Storage != nil {
		if err := n.Storage.CheckCount(); err != nil {
			return reason.New(codes.Unavailable, reason.NotReady, nil, "the node does not know where the buckets are yet: %v", err)
		}
	}
	if err := n.unfit.Load(); err != nil {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", *err)
	}
	if err := n.forming(); err != nil {
		return err
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "the node does not know where the buckets are yet: %s", n.outlook.Load().waits)
}

// damaged returns an error with advice if this member's data is damaged.
func (n *Member) damaged() error {
	if n.Storage == nil {
		return nil
	}
	s := n.Storage.Status()
	if s.State != engine.Damaged && s.WarningCode != shard.LostCommits {
		return nil
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "%s", s.Warning)
}

// storageStatus is the status of a node that has only the storage role.
func (n *Member) storageStatus() error {
	switch s := n.Storage.Status(); s.State {
	case engine.Master, engine.Replica:
		return nil
	case engine.Damaged:
		return n.damaged()
	default:
		return cmp.Or[error](n.forming(), reason.New(codes.Unavailable, reason.NotReady, nil, "the member of replica set %s is %v", n.config.ReplicaSet, s.State))
	}
}

// Ready fails if the node's replica set has no master, or if the node reaches no master at all, for longer than an
// election takes. It also fails while the node's clock keeps it inactive.
func (n *Member) Ready(now time.Time) error {
	if err := n.Members.Waits(); err != nil {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
	}
	if err := n.forming(); err != nil {
		return err
	}
	set := n.config.ReplicaSet
	if n.Storage != nil {
		s := n.Storage.Status()
		if err := cmp.Or(stalled(s), n.damaged()); err != nil {
			return err
		}
		if err := n.Storage.Fenced(); err != nil {
			return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
		}
		// Only a master is sure to know the count.
		if err := n.Storage.CheckCount(); err != nil && s.State == engine.Master {
			return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
		}
		if err := n.hasPlace(s); err != nil {
			return err
		}
		// A node whose member is not part of a group yet can do without a master there.
		part := slices.ContainsFunc(s.Members, func(m engine.Member) bool { return m.ID == s.Member })
		if n.ownMaster.missing(now, part && s.State == engine.Replica && (s.Master == "" || n.masterLoads(s))) {
			return reason.New(codes.Unavailable, reason.NotReady, nil,
				"replica set %s has no master that this node can reach; %s; %s", set, s.WhatElects(), cmp.Or(s.Warning, n.outlook.Load().waits))
		}
	}
	if n.anyMaster.missing(now, !n.Router.HasMaster()) {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "this node cannot reach the master of any replica set; %s", cmp.Or(n.outlook.Load().trouble, "check the network"))
	}
	return nil
}

// masterLoads reports whether the member that has won the term does not serve, and why is known.
func (n *Member) masterLoads(s engine.Status) bool {
	return !s.MembersHoldRows() && n.outlook.Load().ownTrouble
}

// hasPlace returns an error if this member should have a vote but has none. Rolling restarts rely on it, so that they
// do not stop the next node while the replica set cannot spare it.
func (n *Member) hasPlace(s engine.Status) error {
	set, o := n.config.ReplicaSet, n.outlook.Load()
	notReady := func(format string, args ...any) error {
		return reason.New(codes.Unavailable, reason.NotReady, nil, format, args...)
	}
	switch {
	case o.place == placeLost:
		return notReady("this node was removed from replica set %s; add it again with: switchyard shard add-member %s %s; or stop it", set, set, s.Member)
	case o.place == placeForeign:
		return notReady("replica set %s was created again or recovered without this node, whose data may include tasks that exist nowhere else; "+
			"keep its data directory, and see \"Data that nobody may use\" in docs/recovery.md", set)
	case o.place == placeGone:
		return notReady("replica set %s was removed from the store; stop this node, or start it with an empty data directory or schema and add the replica set again with: switchyard cluster add-set %s", set, set)
	case !s.Voteless && o.place == placeUnknown && n.Bucketless():
		return notReady("replica set %s has no buckets; checking whether it is still part of the store", set)
	case !s.Voteless || o.place == placeNone:
		return nil
	case o.place == placeUnknown:
		return notReady("this node has no vote in replica set %s; checking with the other members whether it should have one", set)
	case o.unfilled != "":
		return notReady("this node has no data of replica set %s and is waiting for a master to copy it from: %s", set, o.unfilled)
	}
	return notReady("this node is copying the data of replica set %s and has no vote until it has caught up; do not stop another member before that", set)
}

// electionTime is how long an election may take. Calls wait during that time.
const electionTime = 2 * time.Second

// absence tracks how long something has been missing.
type absence struct {
	seen  bool // it was there once
	since time.Time
}

// missing records whether it is missing now, and reports whether that has lasted too long. Something that was never
// seen counts as missing at once, because a new process has only its own data to go by, which may be stale.
func (a *absence) missing(now time.Time, is bool) bool {
	switch {
	case !is:
		a.seen, a.since = true, time.Time{}
	case !a.seen:
		return true
	case a.since.IsZero():
		a.since = now
	}
	return is && now.Sub(a.since) >= electionTime
}

// majorityCheckEvery is how often a node looks for replica sets without a master.
const majorityCheckEvery = 100 * time.Millisecond

// watchMajorities ends the calls that wait for frozen nodes when a replica set has lost its majority
// with them. Their callers would otherwise hear nothing until their deadlines.
func (n *Member) watchMajorities(ctx context.Context) {
	var told []string
	for pace.Sleep(ctx, cadence.Until(majorityCheckEvery)) {
		if silent := n.Router.SilentMembers(); !slices.Equal(silent, told) {
			n.peers.SetSilent(silent)
			told = silent
			if n.engine != nil && len(silent) > 0 {
				n.engine.ReviewPartitions()
			}
		}
	}
}
