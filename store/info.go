package store

import (
	"cmp"
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// Level says how serious a problem is.
type Level int

// These are the levels, with the numbers that vshard uses.
const (
	// Green means that all is well.
	Green Level = iota
	// Yellow means that something should be investigated.
	Yellow
	// Orange means that something is broken, or one more failure would be too many.
	Orange
	// Red means that some buckets are unavailable.
	Red
)

// String returns the colour in lower case.
func (l Level) String() string { return router.Level(l).String() }

// Info is the condition of the store, as seen from a client.
type Info struct {
	// Level is the highest level of the alerts.
	Level Level
	// Alerts are the present problems.
	Alerts []Alert
	// Buckets counts the buckets by what can be done with them.
	Buckets BucketCounts
	// ReplicaSets are in the order of their names.
	ReplicaSets []ReplicaSetInfo
}

// Alert is a problem that an operator should know about.
type Alert struct {
	// Name is one of those in docs/sharding.md, such as "HIGH_REPLICATION_LAG".
	Name string
	// Level is Yellow or higher.
	Level Level
	// ReplicaSet is empty if the alert concerns the whole store.
	ReplicaSet string
	// Text describes the problem and, where possible, what to do.
	Text string
}

// BucketCounts counts buckets.
type BucketCounts struct {
	// ReadWrite can be read and written, ReadOnly only read.
	ReadWrite, ReadOnly int
	// Unreachable were last seen on a replica set that has no master now.
	Unreachable int
	// Unknown are on no replica set that answers.
	Unknown int
}

// ReplicaSetInfo is the condition of a replica set.
type ReplicaSetInfo struct {
	// Name is its name, and Master that of its master, or empty if none answers.
	Name, Master string
	// Weight is its share of the buckets, relative to the others.
	Weight float64
	// Locked means that it neither sends nor receives buckets.
	Locked bool
	// Buckets counts its buckets by state, such as "ACTIVE".
	Buckets map[string]int
	// Members includes those that do not answer.
	Members []MemberInfo
}

// MemberInfo is the condition of a member of a replica set.
type MemberInfo struct {
	// Name, Address and Zone are those of its node.
	Name, Address, Zone string
	// Err is why it does not answer, or nil.
	Err error
	// Lag is for how long, at least, the master has had a write that this member
	// lacks. Its resolution is 250 ms, and it does not depend on synchronised
	// clocks. It is 0 if the member or the master does not answer.
	Lag time.Duration
}

// Info asks every member for its present condition, and waits up to 2 s for
// them. Problems of the cluster are alerts, so it only fails if the client is
// closed or ctx ends.
func (c *Client) Info(ctx context.Context) (Info, error) {
	var found router.Info
	if err := c.do(ctx, func(ctx context.Context, r *router.Router) error {
		found = r.Info(ctx)
		return nil
	}); err != nil || ctx.Err() != nil {
		return Info{}, cmp.Or(err, ctx.Err())
	}
	return Info{
		Level: Level(found.Level), Buckets: BucketCounts(found.Buckets), ReplicaSets: convertAll(found.ReplicaSets, replicaSetInfo),
		Alerts: convertAll(found.Alerts, func(a router.Alert) Alert { return Alert{a.Code.String(), Level(a.Level), a.ReplicaSet, a.Text} }),
	}, nil
}

func replicaSetInfo(s router.ReplicaSetInfo) ReplicaSetInfo {
	out := ReplicaSetInfo{Name: s.Name, Master: s.Master, Weight: s.Weight, Locked: s.Locked, Buckets: map[string]int{}}
	for state, n := range s.Buckets {
		if state != shard.Absent {
			out.Buckets[state.String()] = n
		}
	}
	out.Members = convertAll(s.Members, func(m router.MemberInfo) MemberInfo { return MemberInfo{m.ID, m.Address, m.Zone, m.Err, m.LagTime} })
	return out
}
