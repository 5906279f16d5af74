package doctor

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// The codes of the store's alerts that concern nodes, and so are no errors of the store.
const (
	CodeBrokenLink   = "BROKEN_LINK"
	CodeNodeNotReady = "NODE_NOT_READY"
)

func judgeStore(r *report, f Facts) string {
	const advice = "see switchyard shard info, and docs/recovery.md"
	if f.StoreError != "" {
		r.add(Error, "", advice, "the store cannot be described: %s", f.StoreError).is(StoreTrouble)
	}
	if f.NoStore {
		r.add(Error, "", "start all nodes; if the cluster is new, run switchyard cluster bootstrap", "the cluster has no store yet, or no node with data answers")
	}
	for _, a := range f.Alerts {
		if a.Code == CodeNodeNotReady && f.member(a.Member).Node != nil {
			continue // It has said so itself.
		}
		level := Error
		if a.Mild {
			level = Warning
		}
		f.classify(a, r.add(level, a.Member, advice, "%s%s", when(a.ReplicaSet != "", "replica set %s: ", a.ReplicaSet), a.Text))
	}
	return "the store has no alerts"
}

// classify gives the finding of an alert its problem. What other checks find too gets their names, so that it is sent once.
func (f Facts) classify(a Alert, found *Finding) {
	switch {
	case a.lacksMaster():
		found.is(NoMaster).in(a.ReplicaSet)
	case a.has(shard.UnreachableReplica) && a.Member != "":
		found.is(NodeUnreachable)
	case a.Code == CodeBrokenLink:
		found.is(BrokenLink).secondaryIf(f.member(a.Member).Gone)
	case a.Code == CodeNodeNotReady:
		found.is(NodeNotReady).secondaryIf(f.member(a.Member).Gone)
	case a.has(shard.DiskFull) && !a.Mild:
		found.is(DiskFull).in(a.ReplicaSet).secondaryIf(slices.ContainsFunc(f.Members, Member.full))
	case a.has(shard.DiskFull):
		found.is(DiskLow).secondaryIf(f.member(a.Member).Node != nil)
	case a.Mild && a.has(shard.SuboptimalReplica, shard.SplitIsInProgress, shard.BucketIsLocked, shard.UnknownBuckets):
		// These are intended, or do no harm.
	default:
		follows := a.has(shard.LowRedundancy, shard.UnknownBuckets, shard.HighReplicationLag)
		found.is(StoreTrouble).in(a.ReplicaSet).about(a.Code).secondaryIf((follows && f.degraded()) || f.member(a.Member).full())
	}
}

func (a Alert) has(codes ...shard.Code) bool {
	return slices.ContainsFunc(codes, func(c shard.Code) bool { return c.String() == a.Code })
}

func (a Alert) lacksMaster() bool {
	return a.has(shard.MissingMaster, shard.UnreachableMaster, shard.UnreachableReplicaSet)
}

// LacksMaster reports whether a replica set that may have buckets has no master.
func (f Facts) LacksMaster() bool {
	return slices.ContainsFunc(f.Alerts, func(a Alert) bool { return a.lacksMaster() && !a.Mild })
}

// degraded reports whether a node or a master is missing, which has findings of its own.
func (f Facts) degraded() bool {
	unreachable := func(a Alert) bool { return a.has(shard.UnreachableReplica) }
	return f.LacksMaster() || slices.ContainsFunc(f.Members, Member.troubled) || slices.ContainsFunc(f.Alerts, unreachable)
}

// full reports whether its disk is, which explains that it lags or cannot write.
func (m Member) full() bool { return m.Node != nil && m.Node.Disk != nil && m.Node.Disk.Full }

// member returns the zero value for a name that no member has.
func (f Facts) member(name string) Member {
	for _, m := range f.Members {
		if m.Name == name {
			return m
		}
	}
	return Member{}
}
