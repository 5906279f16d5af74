package router

import (
	"fmt"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Remains is what is left of the Raft group of a replica set, according to the data of the members
// that answer. It is also available without a master: after a restart, a member knows its group at
// once, but its buckets and its cluster only when there is a master again. The zero value means
// that no member that answers has data.
type Remains struct {
	// Holders are the members that answer and have data of the group.
	Holders []string
	// Latest is the holder with the longest log, which knows the group best.
	Latest string
	// Voters is how many members with a vote the group has. Present is how many of them have their
	// data and can take part in an election.
	Voters, Present int
	// Silent are the voters that do not answer. Failed are those whose store has failed, and Bare
	// those that answer but have lost their data.
	Silent, Failed, Bare []string
	// Damaged are the members that answer and have damaged data, of which they can use nothing.
	Damaged []string
	// Replaced are those that were started with the data that they had before they were replaced. It
	// gives them no vote.
	Replaced []string
	engine.Kind
}

// RemainsOf combines the reports of members, by id; nil for one that does not answer.
func RemainsOf(said map[string]*v1.StorageInfoResponse) (r Remains) {
	var latest *v1.StorageInfoResponse
	for id, info := range said {
		if len(info.GetMembers()) == 0 {
			if engine.State(info.GetEngineState()) == engine.Damaged {
				r.Damaged = append(r.Damaged, id)
			}
			continue
		}
		r.Holders = append(r.Holders, id)
		// Members may disagree about who belongs to the group, if some have missed a change. The
		// longest log has the latest one. With equal logs the smallest name decides, so that the
		// result does not depend on the order of a map.
		if latest == nil || info.GetLogged() > latest.GetLogged() || info.GetLogged() == latest.GetLogged() && info.GetMember() < latest.GetMember() {
			latest, r.Latest = info, id
		}
	}
	slices.Sort(r.Holders)
	slices.Sort(r.Damaged)
	r.Shared = latest.GetShared()
	if !r.KeepsStoppedMembers() {
		r.Voters, r.Present = len(r.Holders), len(r.Holders)
		return r
	}
	for _, m := range latest.GetMembers() {
		if !m.GetVoter() {
			continue
		}
		r.Voters++
		id := m.GetId()
		if len(latest.GetMembers()) == 1 {
			id = r.Latest // a node that was never part of a larger group has another name in its own group of one
		}
		switch info := said[id]; {
		case info == nil:
			r.Silent = append(r.Silent, id)
		case engine.State(info.GetEngineState()) == engine.Failed:
			r.Failed = append(r.Failed, id)
		case slices.Contains(r.Damaged, id):
		// An empty member must not vote: it has forgotten which entries it had confirmed.
		case len(info.GetMembers()) == 0:
			r.Bare = append(r.Bare, id)
		case info != latest && wasReplaced(info, m):
			r.Replaced = append(r.Replaced, id)
		default:
			r.Present++
		}
	}
	return r
}

// wasReplaced returns whether a member takes itself for another one of its name than the group does.
func wasReplaced(info *v1.StorageInfoResponse, is *v1.StorageMember) bool {
	for _, m := range info.GetMembers() {
		if m.GetId() == is.GetId() {
			return m.GetIdentity() != is.GetIdentity() && m.GetIdentity() != "" && is.GetIdentity() != "" // earlier versions do not say it
		}
	}
	return false
}

// Electable reports whether enough members are present to elect a master.
func (r Remains) Electable() bool { return r.Present >= r.Quorum(r.Voters) }

// String describes who is present and who is missing: "1 of 3 members with a vote are there with
// their data; n1 does not answer".
func (r Remains) String() string {
	text := []string{fmt.Sprintf("%d of %d voting members are running with their data", r.Present, r.Voters)}
	// The causes are listed separately because each calls for another remedy: a silent member only has to be started.
	for _, x := range []struct {
		who       []string
		one, many string
	}{
		{r.Silent, "does not answer", "do not answer"},
		{r.Failed, "has a store that failed", "have stores that failed"},
		{r.Bare, "has lost its data", "have lost their data"},
		{r.Damaged, "has damaged data", "have damaged data"},
		{r.Replaced, "has the old data of a member that was replaced", "have the old data of members that were replaced"},
	} {
		switch {
		case len(x.who) == 1:
			text = append(text, x.who[0]+" "+x.one)
		case len(x.who) > 1:
			text = append(text, strings.Join(x.who, " and ")+" "+x.many)
		}
	}
	return strings.Join(text, "; ")
}

// RemovedSets returns, in order, the replica sets that were removed from the store, according to
// the reports of their masters, or of a member where there is none; nil for one that does not
// answer. Only the reports of others count, because a replica set does not learn of its own
// removal. One that has buckets is never included, whatever the others report: its data may come
// from a backup, and must remain visible.
func RemovedSets(said map[string]*v1.StorageInfoResponse) (removed []string) {
	for by, info := range said {
		for _, name := range info.GetRemovedReplicaSets() {
			other, asked := said[name]
			// A replica set that was restored from a backup may report the removal of an earlier generation.
			if info.GetGenerations()[name] < other.GetGenerations()[name] {
				continue
			}
			// Only a master's report counts: a lagging replica may not know that the replica set was added again.
			if asked && name != by && engine.State(info.GetEngineState()) == engine.Master && !HasBuckets(other) {
				removed = append(removed, name)
			}
		}
	}
	slices.Sort(removed)
	return slices.Compact(removed)
}

// HasBuckets reports whether a replica set has any bucket that is not ABSENT.
func HasBuckets(info *v1.StorageInfoResponse) bool {
	for state, n := range info.GetBuckets() {
		if n > 0 && shard.State(state) != shard.Absent {
			return true
		}
	}
	return false
}

// WhatHelpsDamaged is what to do when nobody who answers has data that can be used, and some members have
// damaged data.
const WhatHelpsDamaged = "no reachable node has better data; start the missing nodes, or restore a backup; " +
	"failing that, salvage the readable data on one node: see switchyard recover --help"

// WhatHelpsEmpty is what to do when only nodes without data answer.
const WhatHelpsEmpty = "start the missing nodes with their existing data directories, and see their logs if they do not stay up; " +
	"if their data is lost, restore a backup"

// WhatHelps describes what to do about a group that has lost its majority.
const WhatHelps = "start the missing nodes with their existing data directories; " +
	"if those are lost permanently, recover from the most up-to-date remaining copy, even if it is damaged: see switchyard recover --help"
