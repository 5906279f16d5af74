package router

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

const (
	// A member that is this far behind its master gets an alert.
	lagYellow = time.Second
	lagOrange = 5 * time.Second
	// A move that takes longer than this is considered stuck.
	stuckMove = time.Minute
	// An election takes about a second. A replica set that has no master for longer than this
	// needs help.
	longElection = 10 * time.Second
	// namedBuckets is how many buckets an alert names at most.
	namedBuckets = 5
)

// inspector turns the reports of replica sets into an Info.
type inspector struct {
	info        Info
	bucketCount int
	owner       []string // by bucket: the replica set whose master has it
	readOnly    []bool
	twice       []string
	// contested has the masters of the replica sets that have several.
	contested  map[string]string
	frozen     int             // buckets that an operator has made read-only
	masterless map[string]bool // replica sets that have no master
	lost       map[int]bool    // buckets that no replica set has, though all that could have them have replied
	// distance returns how far away a member is, and route where a bucket was last known to be.
	distance func(Member) int
	route    func(b int) string
}

func (i *inspector) alert(l Level, code shard.Code, set, format string, args ...any) {
	i.info.Alerts = append(i.info.Alerts, Alert{Level: l, Code: code, ReplicaSet: set, Text: fmt.Sprintf(format, args...)})
}

// memberAlert adds an alert whose text continues "member ID".
func (i *inspector) memberAlert(l Level, code shard.Code, set, member, format string, args ...any) {
	i.info.Alerts = append(i.info.Alerts, Alert{l, code, set, "member " + member + fmt.Sprintf(format, args...), member})
}

// set adds a replica set and its alerts.
func (i *inspector) set(f inspection) {
	i.info.ReplicaSets = append(i.info.ReplicaSets, f.ReplicaSetInfo)
	answering := i.members(f)
	// Only the most serious of these problems is reported. The others follow from it.
	switch {
	case len(f.Members) == 0:
		i.alert(Red, shard.UnreachableReplicaSet, f.Name, "none of its members is known, so its buckets are unavailable; start its nodes")
	case answering == 0:
		i.alert(Red, shard.UnreachableReplicaSet, f.Name, "none of its %d members answers, so its buckets are unavailable; check its nodes and the network", len(f.Members))
	case f.Master == "":
		i.noMaster(f, answering)
	default:
		i.master(f)
	}
	if masters := f.workingMasters(); len(masters) > 1 {
		i.contested[f.Name] = strings.Join(masters, " and ")
	}
	if f.Master == "" {
		i.masterless[f.Name] = true
	}
}

// removed adds a replica set that was removed.
func (i *inspector) removed(f inspection) {
	i.info.Removed = append(i.info.Removed, f.ReplicaSetInfo)
	if up := f.Answering(); len(up) > 0 {
		i.alert(Yellow, shard.NoSuchReplicaSet, f.Name, "it was removed from the store, but %s", WhatRemoved(f.Name, up))
	}
}

// leftNoTrace reports whether nothing says that a replica set is part of the store: it never had a master, no node of it
// has data, no replica set has recorded it, and no bucket was seen there.
func (i *inspector) leftNoTrace(f inspection, all []inspection) bool {
	return f.Master == "" && !f.hadMaster && f.ClusterID == "" && len(f.Remains.Holders)+len(f.Remains.Damaged) == 0 &&
		!slices.ContainsFunc(f.Members, func(m MemberInfo) bool { return errors.Is(m.Err, shard.InvalidConfig) || m.State == engine.Failed }) &&
		!slices.ContainsFunc(all, func(by inspection) bool { return by.Name != f.Name && slices.Contains(by.Known, f.Name) }) &&
		!i.hadBuckets(f.Name)
}

// allFound reports whether each bucket is on a replica set that has been added, or was last seen on one.
func (i *inspector) allFound() bool {
	for b := 1; b <= i.bucketCount; b++ {
		if i.owner[b] == "" && i.route(b) == "" {
			return false
		}
	}
	return true
}

// outsider adds a replica set that was never added to the store. Nothing depends on it, so it causes no alert.
func (i *inspector) outsider(f inspection) {
	i.info.Outsiders = append(i.info.Outsiders, f.Name)
	if f.Members = slices.DeleteFunc(f.Members, func(m MemberInfo) bool { return m.Err != nil }); len(f.Members) > 0 {
		i.info.ReplicaSets = append(i.info.ReplicaSets, f.ReplicaSetInfo)
	}
}

// WhatRemoved describes what to do about running nodes of a replica set that was removed.
func WhatRemoved(set string, nodes []string) string {
	return fmt.Sprintf("its former nodes are running; stop %s. To add it again, start them with empty data directories, then run: switchyard cluster add-set %s",
		strings.Join(nodes, " and "), set)
}

// members adds the alerts of a replica set's members, and returns how many of them answer.
func (i *inspector) members(f inspection) (answering int) {
	for _, id := range f.Forgotten {
		i.alert(Red, shard.StoreFailed, f.Name, "member %s has stopped, because it holds committed log entries that this replica set has forgotten. They may be acknowledged tasks that exist nowhere else; %s", id, WhatForgotten(id))
	}
	counted, size := 0, 0 // of the group
	var intact []string   // those that also have an intact copy of the rows
	for _, m := range f.Members {
		// Such a node would otherwise look like a removed member, whose directory may safely be deleted.
		if f.Master != "" && m.Group != "" && m.Group != f.Status.Group && (m.State == engine.Replica || m.State == engine.Master) {
			i.alert(Red, shard.StoreFailed, f.Name, "node %s has the data of another replica set of this name, which was bootstrapped or recovered without it. "+
				"It may hold acknowledged tasks that exist nowhere else; %s", m.ID, WhatForgotten(m.ID))
		}
		if f.Belongs(m.ID) {
			size++
		} else if m.Err != nil {
			continue // the node was removed from the group, or has not been added yet, so it is not missed
		}
		// Such a member answers, but no router can use it. Restarting it would not help.
		if errors.Is(m.Err, shard.InvalidConfig) {
			i.alert(Red, shard.InvalidConfig, f.Name, "member %s does not belong to this cluster: %v", m.ID, m.Err)
			continue
		}
		if m.Err != nil && slices.Contains(f.Forgotten, m.ID) {
			continue // it has its alert already
		}
		if m.Err != nil {
			i.memberAlert(Yellow, shard.UnreachableReplica, f.Name, m.ID, " at %s does not answer: %v", m.Address, m.Err)
			continue
		}
		answering++
		// Without a master, lost commits get one alert for the whole replica set.
		if m.WarningCode == shard.LostCommits {
			if f.Master != "" {
				i.memberAlert(Orange, shard.StaleDatabase, f.Name, m.ID, " is out of service; give it the URL that master %s has: %s", f.Master, m.Warning)
			}
			continue
		}
		if f.Belongs(m.ID) {
			counted++
			if !m.Incomplete && m.State != engine.Failed && m.State != engine.Damaged {
				intact = append(intact, m.ID)
			}
		} else {
			i.alert(Yellow, shard.LowRedundancy, f.Name, "node %s is running but %s", m.ID, f.Status.WhyOutside(f.Name, m.ID))
		}
		switch {
		case m.State == engine.Failed && f.Master != "":
			i.alert(Orange, shard.UnreachableReplica, f.Name, "the store of member %s has failed; see its node's log", m.ID)
		case m.LagTime >= lagYellow && f.Belongs(m.ID) && !m.Incomplete: // the others have their alerts
			level := Yellow
			if m.LagTime >= lagOrange {
				level = Orange
			}
			i.memberAlert(level, shard.HighReplicationLag, f.Name, m.ID, " is %v (%d commands) behind its master", m.LagTime.Round(100*time.Millisecond), m.Lag)
		}
		// A node that does not belong has its alert already.
		if m.Warning != "" && f.Belongs(m.ID) {
			i.memberAlert(Yellow, m.WarningCode, f.Name, m.ID, ": %s", m.Warning)
		}
		for _, a := range m.Alerts {
			i.alert(min(Level(a.GetLevel()), Red), shard.Code(a.GetCode()), f.Name, "member %s: %s", m.ID, a.GetText())
		}
	}
	if !f.Status.MembersHoldRows() {
		return answering
	}
	i.nearest(f, answering)
	if len(f.Group) == 0 && len(intact) == 0 {
		return answering // no node that answers knows who the members are
	}
	// The group may have members of which the topology does not know. They count for the
	// majority as well.
	if n := max(size, len(f.Group)); n > 1 && counted > 0 && len(intact) < n {
		level := Yellow
		if f.lastMajority(intact, n) {
			level = Orange
		}
		if len(intact) == counted {
			i.alert(level, shard.LowRedundancy, f.Name, "%d of %d members answer; %d are needed to write", counted, n, n/2+1)
		} else {
			i.alert(level, shard.LowRedundancy, f.Name, "%d of %d members have an intact copy of the data; the others are missing, damaged or being rebuilt", len(intact), n)
		}
	}
	return answering
}

// lastMajority reports whether the loss of one more of the intact members would leave less than a majority,
// and stop writes. n is the size of the group if it is not known who has a vote.
func (s *ReplicaSetInfo) lastMajority(intact []string, n int) bool {
	voters, left := 0, 0
	for _, m := range s.Group {
		if m.GetVoter() {
			voters++
			if slices.Contains(intact, m.GetId()) {
				left++
			}
		}
	}
	// No member has reported the configuration, so the best guess is that all of them vote.
	if voters == 0 {
		voters, left = n, len(intact)
	}
	return left <= voters/2+1
}

// nearest adds an alert if only members answer that are farther away than others.
func (i *inspector) nearest(f inspection, answering int) {
	if answering == 0 {
		// If no member answers, the zone is the least of the operator's problems.
		return
	}
	least, leastUp := math.MaxInt, math.MaxInt
	for _, m := range f.Members {
		d := i.distance(m.Member)
		least = min(least, d)
		if m.Err == nil {
			leastUp = min(leastUp, d)
		}
	}
	if leastUp > least {
		i.alert(Yellow, shard.SuboptimalReplica, f.Name, "no member in the nearest zone answers; reads go to another zone")
	}
}

// noMaster adds an alert that explains why a replica set has no master although members answer.
func (i *inspector) noMaster(f inspection, answering int) {
	st := f.Status
	lost := slices.IndexFunc(f.Members, func(m MemberInfo) bool { return m.WarningCode == shard.LostCommits })
	switch r := f.Remains; {
	case lost >= 0:
		i.alert(Red, shard.LostCommits, f.Name, "%s", f.Members[lost].Warning)
		return
	case !r.Votes() && (f.Masterless >= longElection/2 || slices.ContainsFunc(f.Members, func(m MemberInfo) bool { return m.WarningCode == shard.StoreFailed })):
		i.alert(Red, shard.MissingMaster, f.Name, "it has no master; %s; %s", r.WhatElects(), cmp.Or(f.Trouble(), "one of them may be loading the rows"))
		return
	case !r.Votes():
		i.alert(Orange, shard.MissingMaster, f.Name, "it currently has no master; a member should take over within seconds")
		return
	case len(r.Holders) == 0 && len(r.Damaged) > 0:
		i.alert(Red, shard.MissingMaster, f.Name, "it has no master: the data on %s is damaged; %s", strings.Join(r.Damaged, " and "), WhatHelpsDamaged)
		return
	// Empty nodes elect nobody, however many they are.
	case len(r.Holders) == 0 && st.State == engine.Starting && (answering < len(f.Members) || i.hadBuckets(f.Name)):
		i.alert(Red, shard.MissingMaster, f.Name, "it has no master and cannot elect one, because the nodes that answer (%s) have no data; %s", strings.Join(f.Answering(), ", "), WhatHelpsEmpty)
		return
	case len(r.Holders) == 0 || st.State == engine.Failed && len(f.Members) == 1:
	// Waiting does not help here, unlike during an election, so this is red from the beginning.
	case !r.Electable():
		i.alert(Red, shard.MissingMaster, f.Name, "it has no master and cannot elect one without a majority: %s. Its data is on %s; %s", r, strings.Join(r.Holders, ", "), WhatHelps)
		return
	case f.Masterless >= longElection/2 && slices.ContainsFunc(f.Members, func(m MemberInfo) bool { return m.Warning != "" }):
		// They may refuse each other, which no election ends.
		i.alert(Red, shard.MissingMaster, f.Name, "it has no master, although %d of %d voting members answer; see its members' warnings", r.Present, r.Voters)
		return
	// The majority is present with its data, so an election should have succeeded long ago.
	case f.Masterless >= longElection:
		i.alert(Red, shard.MissingMaster, f.Name, "it has had no master for %v, although %d of %d voting members answer; check the network between them, and their logs", f.Masterless.Round(time.Second), r.Present, r.Voters)
		return
	}
	// The data of the group does not explain it. What remains is how many nodes answer.
	if len(f.Members) > 1 {
		if len(f.Remains.Holders) == 0 && answering == len(f.Members) {
			i.alert(Orange, shard.MissingMaster, f.Name, "it has no master, and none of its nodes has data; it is not part of the store yet")
		} else if answering <= len(f.Members)/2 {
			i.alert(Red, shard.MissingMaster, f.Name, "it has no master, because only %d of its %d members answer; its buckets can only be read from replicas", answering, len(f.Members))
		} else {
			i.alert(Orange, shard.MissingMaster, f.Name, "it currently has no master; it should elect one within seconds")
		}
		return
	}
	switch st.State {
	case engine.Starting, engine.Replica:
		i.alert(Orange, shard.MissingMaster, f.Name, "the replica set has no master yet")
	case engine.Failed:
		i.alert(Red, shard.StoreFailed, f.Name, "%v", st.Err)
	default:
		i.alert(Red, shard.UnreachableMaster, f.Name, "the store is %v", st.State)
	}
}

// hadBuckets reports whether any bucket was last known to be on a replica set.
func (i *inspector) hadBuckets(set string) bool {
	for b := 1; b <= i.bucketCount; b++ {
		if i.route(b) == set {
			return true
		}
	}
	return false
}

// master adds what a replica set's master reports about buckets and moves.
func (i *inspector) master(f inspection) {
	for _, g := range f.ranges {
		state := shard.State(g.GetState())
		if !state.CanRead() {
			continue
		}
		for b := g.GetFirst(); b <= g.GetLast() && int(b) < len(i.owner); b++ {
			if other := i.owner[b]; other != "" {
				i.twice = append(i.twice, fmt.Sprintf("%d (%s and %s)", b, other, f.Name))
				continue
			}
			i.owner[b] = f.Name
			i.readOnly[b] = !state.CanWrite()
			if state == shard.ReadOnly {
				i.frozen++
			}
		}
	}
	if f.SplitPhase != "" {
		i.alert(Yellow, shard.SplitIsInProgress, f.Name, "bucket_count is being doubled (%s), and no bucket moves until this is finished; see: switchyard shard split status", f.SplitPhase)
	}
	stuck := 0
	var first string
	for _, m := range f.Moves {
		// Most moves take less than a second. Only those that are too old, or have met an error,
		// are of interest.
		if m.GetAge().AsDuration() < stuckMove && m.GetError() == "" {
			continue
		}
		if stuck++; first == "" {
			first = fmt.Sprintf("bucket %d to %s, %s for %v", m.GetBucket(), m.GetDestination(), m.GetPhase(), m.GetAge().AsDuration().Round(time.Second))
			if m.GetError() != "" {
				first += ": " + m.GetError()
			}
		}
	}
	if stuck > 0 {
		i.alert(Yellow, shard.TransferIsInProgress, f.Name, "%d moves are stuck, such as %s", stuck, first)
	}
}

// count counts the buckets by their condition, and finds those that are lost.
func (i *inspector) count() {
	b := &i.info.Buckets
	for bucket := 1; bucket <= i.bucketCount; bucket++ {
		switch {
		case i.owner[bucket] == "" && i.masterless[i.route(bucket)]:
			b.Unreachable++
		case i.owner[bucket] == "":
			b.Unknown++
		case i.readOnly[bucket]:
			b.ReadOnly++
		default:
			b.ReadWrite++
		}
	}
	// Without any bucket, the store has probably not been bootstrapped. And as long as a replica
	// set cannot report its buckets, the missing ones may be there. In neither case are they lost.
	if b.Unknown == 0 || b.Unknown == i.bucketCount || i.hidden() {
		return
	}
	i.lost = map[int]bool{}
	for bucket := 1; bucket <= i.bucketCount; bucket++ {
		if i.owner[bucket] == "" && !i.masterless[i.route(bucket)] {
			i.lost[bucket] = true
		}
	}
}

// hidden reports whether a replica set without a master may have buckets.
func (i *inspector) hidden() bool {
	return slices.ContainsFunc(i.info.ReplicaSets, func(f ReplicaSetInfo) bool {
		return f.Master == "" && len(f.Remains.Holders) > 0 || f.OnlyEmptyAnswer()
	})
}

// downgradeDrained replaces the alerts about replica sets that do not answer, if the others own every bucket.
func (i *inspector) downgradeDrained() {
	if b := i.info.Buckets; b.Unreachable+b.Unknown > 0 {
		return
	}
	for n := range i.info.Alerts {
		if a := &i.info.Alerts[n]; a.Code == shard.UnreachableReplicaSet && i.masterless[a.ReplicaSet] {
			a.Level = Yellow
			a.Text = "none of its members answers, and it owns no buckets; start its nodes, or run: switchyard cluster remove-set " + a.ReplicaSet
		}
	}
}

// judge adds the alerts about buckets, and determines the overall level.
func (i *inspector) judge() Info {
	i.downgradeDrained()
	b := &i.info.Buckets
	// The order matters. A replica set without a master also makes buckets look missing, and advice to bootstrap or
	// repair would be dangerous while their data may still exist.
	switch {
	case b.Unknown > 0 && i.hidden():
		i.alert(Red, shard.UnknownBuckets, "", "%d of %d buckets are not on any replica set with a master; they may be on one without", b.Unknown, i.bucketCount)
	case b.Unknown == i.bucketCount:
		i.alert(Red, shard.UnknownBuckets, "", "no replica set that answers has any buckets; is the store bootstrapped?")
	case len(i.lost) > 0:
		i.alert(Red, shard.UnknownBuckets, "", "%d of %d buckets are unavailable, because no replica set that answers has them; to find out what to do, run: switchyard shard check", len(i.lost), i.bucketCount)
	case b.Unknown > 0:
		i.alert(Yellow, shard.UnknownBuckets, "", "%d of %d buckets were not found on any replica set, because they are moving", b.Unknown, i.bucketCount)
	}
	if i.frozen > 0 {
		// Read-only buckets are deliberate, so they count as an outage only when no writable bucket is left.
		level := Yellow
		if b.ReadWrite == 0 {
			level = Red
		}
		i.alert(level, shard.BucketIsLocked, "", "%d of %d buckets were made read-only by an operator, and refuse writes; undo it with: switchyard shard readonly off", i.frozen, i.bucketCount)
	}
	if n := len(i.twice); n > 0 {
		text := strings.Join(i.twice[:min(n, namedBuckets)], ", ")
		if n > namedBuckets {
			text += ", …"
		}
		i.alert(Red, shard.BucketIsCorrupted, "", "%d buckets are on two replica sets: %s; to find out which copy to drop, run: switchyard shard check", n, text)
	}
	for _, set := range slices.Sorted(maps.Keys(i.contested)) {
		i.alert(Red, shard.TwoMasters, set, "%s are masters at once, each in its own copy of the database, so acknowledged tasks are being lost; "+
			"stop the nodes of one copy; see docs/postgres.md#lost-commits", i.contested[set])
	}
	// The sort is stable, so that alerts of equal severity stay in the order in which they were found.
	slices.SortStableFunc(i.info.Alerts, func(a, b Alert) int { return cmp.Compare(b.Level, a.Level) })
	for _, a := range i.info.Alerts {
		i.info.Level = max(i.info.Level, a.Level)
	}
	return i.info
}
