package console

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// A real cluster is in this state only for moments. The server's tests have the states that last.
func TestCluster_explainsMovesAndASlowReplica(t *testing.T) {
	node := func(name string, sync time.Duration) *v1.ClusterNode {
		return &v1.ClusterNode{Name: name, State: "active", SyncTime: durationpb.New(sync * time.Microsecond)}
	}
	c := &clusterState{
		Cluster:     &v1.DescribeClusterResponse{Nodes: []*v1.ClusterNode{node("n1", 400), node("n11", 6800), node("n3", 400)}},
		Rebalancing: &v1.DescribeRebalancingResponse{Phase: "moving"},
		Store: &v1.DescribeStoreResponse{
			Level: "yellow", BucketCount: 10, ReadWrite: 10,
			Alerts: []*v1.StoreAlert{{Level: "yellow", Code: shard.HighReplicationLag.String(), ReplicaSet: "s1", Member: "n11", Text: "member n11 is 2s (1200 commands) behind its master"}},
			ReplicaSets: []*v1.ReplicaSetStatus{{
				Name: "s1", Master: "n1", Bootstrapped: true, Target: new(uint32(5)), Buckets: map[string]uint32{"ACTIVE": 7, "SENDING": 2},
				Members: []*v1.ReplicaStatus{{Id: "n1", State: "master"}, {Id: "n11", State: "replica", Lag: 1200}},
				Moves:   []*v1.BucketMove{{Bucket: 8, Destination: "s2"}, {Bucket: 9, Destination: "s2"}},
			}, {
				Name: "s2", Master: "n3", Bootstrapped: true, Target: new(uint32(5)), Buckets: map[string]uint32{"ACTIVE": 1, "RECEIVING": 2},
			}},
		},
	}
	c.arrange()
	require.Equal(t, "One replica is behind, all buckets are in service", c.Heading())
	require.Equal(t, "n11 is 1,200 commands behind its master n1. Its disk takes 6.8 ms for a sync, the others 0.4 ms. Until it catches up, s1 tolerates one fewer failure.",
		c.Alerts[0].Lead+c.Alerts[0].Text)
	require.Equal(t, []string{"Active", "Catching up"}, []string{c.State(c.Cluster.Nodes[0]), c.State(c.Cluster.Nodes[1])})
	require.Equal(t, "s2", c.Receivers())
	require.Equal(t, "Sends 2 buckets to s2, 8 to 9.", c.Sets[0].Doing())
	require.Equal(t, "Receives 2 buckets.", c.Sets[1].Doing())

	// These two are being copied, and a third is read-only by an operator's wish.
	c.Store.ReplicaSets[0].Buckets, c.Sets, c.Rebalancing = map[string]uint32{"ACTIVE": 8, "READONLY": 1}, nil, nil
	c.arrange()
	require.Equal(t, show.Yard{Staying: 7, Leaving: 2}, c.Sets[0].yard)
	require.Equal(t, "s2", c.Receivers())

	c.Store.Level = "red"
	require.NotContains(t, c.Heading(), "in service")
}

func TestAudit_tellsChangesInWords(t *testing.T) {
	for want, e := range map[string]*v1.AuditEvent{
		"Denied: delete queue exports": {Method: "DeleteQueue", Request: `{"queue":"exports"}`},
		"Change the master of s2":      {Method: "ChangeMaster", Request: `{"replicaSet":"s2"}`, Allowed: true},
		"Stop rebalancing":             {Method: "SetRebalancing", Request: `{}`, Allowed: true},
		"GetTask mail":                 {Method: "GetTask", Request: `{"queue":"mail"}`},
	} {
		require.Equal(t, want, auditRow{e}.What())
	}
}

func TestFrame_asksToFinishAnUpgradeOnceAllNodesAreReady(t *testing.T) {
	master := &v1.ClusterNode{State: "active", MemberState: "master", MaxLevel: 3}
	for name, c := range map[string]struct {
		level uint32
		nodes []*v1.ClusterNode
		want  bool
	}{
		"pending":         {2, []*v1.ClusterNode{master}, true},
		"finished":        {3, []*v1.ClusterNode{master}, false},
		"one is old":      {2, []*v1.ClusterNode{master, {State: "active", MaxLevel: 2}}, false},
		"without a store": {2, []*v1.ClusterNode{{State: "active", MemberState: "none", MaxLevel: 3}}, false},
	} {
		f := frame{Cluster: &v1.DescribeClusterResponse{Level: c.level, NewestLevel: 3, Nodes: c.nodes}}
		require.Equal(t, c.want, f.UpgradePending(), name)
	}
	require.False(t, new(frame).UpgradePending(), "for those who may not see the cluster")
}
