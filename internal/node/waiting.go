package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	// lookPause is the interval between checks of what a node is waiting for.
	lookPause = time.Second
	// looksBeforeAdvice is how many checks in a row must fail before the operator is asked to act. A new node may not
	// reach the others at once, or may find them in an election.
	looksBeforeAdvice = 5
)

// outlook is what a blocked node has learned from the others.
type outlook struct {
	// waits says what the node waits for.
	waits string
	// trouble says why a replica set has no master, if one of its members knows. ownTrouble says that it is this node's.
	trouble    string
	ownTrouble bool
	// place is this member's standing while that is in doubt, and unfilled says why no master is copying data to it.
	place    place
	unfilled string
	// helpless counts the consecutive checks that found that only an operator can help.
	helpless int
}

// situation is what blocks a node. advice is empty if the problem resolves itself.
type situation struct{ text, advice string }

func (s situation) String() string {
	if s.advice == "" {
		return s.text
	}
	return s.text + "; " + s.advice
}

// look returns the next outlook, without the place. joined says whether the node has reached the others.
func (o *outlook) look(waits, unfilled situation, joined bool) (next outlook) {
	if joined && (waits.advice != "" || unfilled.advice != "") {
		next.helpless = o.helpless + 1
	}
	if next.helpless < looksBeforeAdvice {
		waits.advice, unfilled.advice = "", ""
	}
	next.waits, next.unfilled = waits.String(), unfilled.String()
	return next
}

// place is the standing of a member without a vote or without buckets, according to the other nodes.
type place int

const (
	// placeUnknown: nobody has said it yet.
	placeUnknown place = iota
	// placeKept: the replica set counts on the member, and fills it when it has no data.
	placeKept
	// placeNone: the node was not added to the replica set yet, and nobody counts on it.
	placeNone
	// placeLost: the member has data, and was removed.
	placeLost
	// placeGone: the whole replica set was removed from the store.
	placeGone
	// placeForeign: the member has the data of another group than the one that now serves the replica set.
	placeForeign
)

// lookAround keeps the outlook up to date until ctx ends. Asking the other nodes can take seconds, so status checks
// must not do it themselves.
func (n *Member) lookAround(ctx context.Context) {
	tick := cadence.Next(lookPause)
	for {
		if n.alone() {
			n.Members.Enter()
		}
		if n.Status() == nil && n.Router.HasMaster() && !n.outlook.Load().ownTrouble && !n.masterless() && !n.voteless() && !n.Bucketless() {
			n.outlook.Store(&outlook{place: placeKept})
		} else if info := n.Router.Info(ctx); ctx.Err() == nil {
			now := n.outlook.Load().look(waitsFor(info, n.config.ReplicaSet), unfilled(info, n.config.ReplicaSet), isClosed(n.Members.Joined()))
			for _, f := range info.ReplicaSets {
				if f.Master == "" && f.Trouble() != "" && !now.ownTrouble {
					now.trouble = f.Trouble()
					now.ownTrouble = f.Name == n.config.ReplicaSet
				}
			}
			now.place = n.placeIn(info)
			if now.place == placeUnknown {
				now.place = n.outlook.Load().place // until somebody says otherwise
			}
			if now.place == placeGone && n.outlook.Load().place != placeGone {
				n.logger.Warn("this node's replica set was removed from the store; stop this node", "replicaset", n.config.ReplicaSet)
			}
			n.outlook.Store(&now)
		}
		select {
		case <-tick:
			tick = cadence.Next(lookPause)
		case <-ctx.Done():
			return
		}
	}
}

// alone reports whether this node is the only member of its replica set, and its master. It then needs no other node,
// and there may be none: they were removed, or dropped by `switchyard recover`.
func (n *Member) alone() bool {
	if n.Storage == nil {
		return false
	}
	s := n.Storage.Status()
	return s.State == engine.Master && len(s.Members) == 1
}

// masterless says that this node's member has data, and does not know a master.
func (n *Member) masterless() bool {
	if n.Storage == nil {
		return false
	}
	s := n.Storage.Status()
	return len(s.Members) > 0 && s.State == engine.Replica && s.Master == ""
}

// voteless says that this node's member has no vote, and may be meant to have one.
func (n *Member) voteless() bool { return n.Storage != nil && n.Storage.Status().Voteless }

// Bucketless says that this node's replica set is part of the store and has no bucket, as far as this member
// knows. Then it may have been removed while its nodes were stopped.
func (n *Member) Bucketless() bool {
	if n.Storage == nil || n.Storage.ClusterID() == "" {
		return false
	}
	counts := n.Storage.BucketCounts()
	for state, count := range counts {
		if count > 0 && shard.State(state) != shard.Absent {
			return false
		}
	}
	return true
}

// placeIn finds out the place of this node's member. The member itself may never have heard that it was
// taken out of its group.
func (n *Member) placeIn(info router.Info) place {
	if n.Storage == nil {
		return placeUnknown
	}
	is := placeOf(info, n.config.ReplicaSet, n.config.Name, len(n.Storage.Status().Members) > 0)
	if is == placeKept && n.Bucketless() && !slices.ContainsFunc(info.ReplicaSets, func(f router.ReplicaSetInfo) bool {
		return f.Name != n.config.ReplicaSet && f.Master != "" && f.ClusterID != ""
	}) {
		return placeUnknown // only another replica set can say that this one was removed
	}
	return is
}

// placeOf determines a member's place; hasData says whether it knows of a group. Only a master can tell that a member
// is not in its group. A replica set without master or data is new, unless another one knows it: then all its members
// have lost their data.
func placeOf(info router.Info, set, member string, hasData bool) place {
	if hasData && slices.ContainsFunc(info.Removed, func(f router.ReplicaSetInfo) bool { return f.Name == set }) {
		return placeGone
	}
	known, strange := false, false // to the masters of the other replica sets
	for i := range info.ReplicaSets {
		f := &info.ReplicaSets[i]
		listed := slices.ContainsFunc(f.Group, func(m *v1.StorageMember) bool { return m.GetId() == member })
		foreign := slices.ContainsFunc(f.Members, func(m router.MemberInfo) bool {
			return m.ID == member && m.Group != "" && f.Status.Group != "" && m.Group != f.Status.Group
		})
		switch {
		case f.Name != set:
			if f.Master != "" && slices.Contains(f.Known, set) {
				known = true
			} else if f.Master != "" && f.ClusterID != "" {
				strange = true
			}
		case f.Master != "" && hasData && foreign:
			return placeForeign
		case f.Master != "" && f.Belongs(member), f.Master == "" && listed && !hasData:
			return placeKept
		case f.Master != "" && hasData:
			return placeLost
		case f.Master != "":
			return placeNone
		case len(f.Remains.Holders) > 0:
			return placeUnknown // an election will tell
		}
	}
	switch {
	case hasData:
		return placeUnknown
	case known:
		return placeKept
	case strange:
		return placeNone
	}
	return placeUnknown
}

// unfilled says why no master can copy data to a member. It is empty if one can.
func unfilled(info router.Info, set string) situation {
	for i := range info.ReplicaSets {
		switch f := &info.ReplicaSets[i]; {
		case f.Name != set:
		case f.Master != "":
			return situation{}
		case len(f.Remains.Holders) > 0:
			return situation{text: f.Remains.String()}
		}
	}
	return situation{"none of its reachable nodes has data", "start the nodes that have it, or restore a backup"}
}

// waitsFor says why a node does not know the store's buckets. It suggests bootstrapping only if every known node
// responds and none has data.
func waitsFor(info router.Info, own string) situation {
	var silent, damaged []string
	var found situation
	for i := range info.ReplicaSets {
		f := &info.ReplicaSets[i]
		for _, m := range f.Members {
			if m.Err != nil {
				silent = append(silent, m.ID)
			}
		}
		r := f.Remains
		damaged = append(damaged, r.Damaged...)
		switch {
		case len(r.Holders) == 0 || found.text != "" && f.Name != own:
		case f.Master != "":
			found = situation{text: fmt.Sprintf("asking the master of replica set %s, %s, for its buckets", f.Name, f.Master)}
		case r.Electable() && f.Trouble() != "":
			found = situation{text: fmt.Sprintf("waiting for a master of replica set %s: %s", f.Name, f.Trouble())}
		case r.Electable():
			found = situation{text: fmt.Sprintf("waiting for a master of replica set %s: %d of %d members answer", f.Name, r.Present, r.Voters)}
		default:
			found = situation{fmt.Sprintf("waiting for a master of replica set %s: %s", f.Name, r), router.WhatHelps}
		}
	}
	switch {
	case found.text != "":
		return found
	case len(damaged) > 0:
		return situation{"the data on " + strings.Join(damaged, " and ") + " is damaged", router.WhatHelpsDamaged}
	case len(silent) > 0:
		slices.Sort(silent)
		return situation{text: "waiting for nodes that may have data but do not answer: " + strings.Join(silent, ", ")}
	case len(info.ReplicaSets) == 0:
		return situation{text: "waiting for a node with the storage role"}
	}
	return situation{"no running node has data", "if this is a new cluster and all nodes are running, create the store with: switchyard cluster bootstrap"}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
