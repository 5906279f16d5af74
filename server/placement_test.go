package server

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// ownedBy waits until every node names exactly these owners for the partitions of queue q.
func (c *testCluster) ownedBy(want ...string) {
	c.t.Helper()
	for name, n := range c.nodes {
		queues := v1.NewQueueServiceClient(connect(c.t, n.Server))
		await.NoError(c.t, fmt.Sprint(name, " names the owners ", want), func() error {
			resp, err := queues.DescribeQueue(c.t.Context(), &v1.DescribeQueueRequest{Queue: "q"})
			var owners []string
			for _, p := range resp.GetPartitions() {
				owners = append(owners, p.GetNode())
			}
			slices.Sort(owners)
			if err == nil && !slices.Equal(slices.Compact(owners), want) {
				err = fmt.Errorf("they are %v", owners)
			}
			return err
		})
	}
}

func (c *testCluster) place(at *testNode, name string, over time.Duration) *v1.SetPlacementResponse {
	c.t.Helper()
	resp, err := despiteElections(c.t.Context(), v1.NewClusterServiceClient(connect(c.t, at.Server)).SetPlacement,
		&v1.SetPlacementRequest{Name: name, Over: durationpb.New(over)})
	require.NoError(c.t, err)
	return resp
}

// masterAndMatcher starts the only member of s1, and a node without storage.
func (c *testCluster) masterAndMatcher() (master, matcher *testNode) {
	master, matcher = c.add("master", "s1", allRoles...), c.add("matcher", "", RoleFrontend, RoleMatching)
	c.bootstrap(master)
	workOff(c.t, master, matcher, "q", 20)
	return master, matcher
}

func TestPlacement_ofANewClusterFollowsTheConfiguration(t *testing.T) {
	c := DefaultConfig()
	require.Equal(t, "master", c.Matching.placement())
	c.Matching.Spread.Size = 0
	require.Equal(t, "ring", c.Matching.placement())
	c.Matching.Placement = "master"
	require.Equal(t, "master", c.Matching.placement())
	c.Matching.Placement = "leader"
	require.ErrorContains(t, c.Validate(), "matching.placement")
}

func TestPlacement_partitionsFollowAHandOver(t *testing.T) {
	c := newTestCluster(t)
	n1, n2 := c.add("n1", "s1", allRoles...), c.add("n2", "s1", allRoles...)
	c.bootstrap(n1)
	operators := v1.NewClusterServiceClient(connect(t, n1.Server))
	for _, name := range []string{"n2", "n1"} {
		workOff(t, n1, n2, "q", 20)
		await.NoError(t, name+" leads and owns", func() error {
			_, err := operators.ChangeMaster(t.Context(), &v1.ChangeMasterRequest{ReplicaSet: "s1", Node: name})
			for _, n := range c.nodes {
				resp, _ := n.member.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
				for i := range 4 {
					if all := resp.GetPartitions(); i >= len(all) || all[i].GetNode() != name {
						return fmt.Errorf("the hand-over returned %v, and the partitions are %v", err, all)
					}
				}
			}
			return nil
		})
	}
}

func TestPlacement_aSwitchOutlivesRestartsAndReachesNewReplicaSets(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t).with(func(c *Config) { c.Matching.Placement = "ring" })
	_, matcher := c.masterAndMatcher()
	c.ownedBy("master", "matcher")
	c.place(matcher, "master", time.Second)
	c.ownedBy("master")

	stored := c.nodes["master"].member.Storage
	require.NoError(t, stored.RecordPlacement(t.Context(), &v1.PlacementRule{Version: 2}))
	require.True(t, stored.Placement().GetMaster(), "a rule that arrives late has no effect")
	require.Error(t, stored.RecordPlacement(t.Context(), nil))

	c.end("master")
	c.start(c.again("master"))
	added := c.add("added", "s2", allRoles...)
	operators := v1.NewClusterServiceClient(connect(t, matcher.Server))
	await.NoError(t, "s2 is added", func() error {
		_, err := operators.AddReplicaSet(t.Context(), &v1.AddReplicaSetRequest{Name: "s2"})
		return err
	})
	_, err := despiteElections(t.Context(), operators.UpdateReplicaSet, &v1.UpdateReplicaSetRequest{Name: "s1", Weight: new(0.0)})
	require.NoError(t, err)
	c.ownedBy("added")

	c.place(added, "ring", 0)
	c.ownedBy("added", "master", "matcher")
	for _, bad := range []*v1.SetPlacementRequest{{}, {Name: "ring", Over: durationpb.New(-1)}, {Name: "ring", Over: durationpb.New(25 * time.Hour)}} {
		_, err := operators.SetPlacement(t.Context(), bad)
		require.Equal(t, codes.InvalidArgument, status.Code(err), bad)
	}
}

func TestPlacement_callsOfDirectAreRelayedButNotThoseOfNodes(t *testing.T) {
	c := newTestCluster(t)
	_, matcher := c.masterAndMatcher()
	c.ownedBy("master")
	// These are the calls that package direct makes. internal/test/oldclients runs its released versions.
	conn, err := grpc.NewClient(matcher.member.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	partitions := v1.NewMatchingServiceClient(conn)
	large := &v1.TaskSpec{Kind: "k", Payload: make([]byte, 100<<10)} // Its answer is metered.
	_, err = v1.NewTaskServiceClient(connect(t, matcher.Server)).AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{large}})
	require.NoError(t, err)
	await.True(t, "the task arrives through the node that owns nothing", func() bool {
		polled, err := partitions.PartitionPollTasks(t.Context(), &v1.PartitionPollTasksRequest{
			Request: &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Second)},
		})
		require.NoError(t, err)
		return len(polled.GetResponse().GetTasks()) > 0
	})

	survey := &v1.SurveyPartitionRequest{Namespace: "default", Queue: "q"}
	_, err = partitions.SurveyPartition(t.Context(), survey)
	require.NoError(t, err)
	_, err = partitions.SurveyPartition(metadata.AppendToOutgoingContext(t.Context(), "switchyard-node", "1"), survey)
	require.Equal(t, reason.PartitionMoved, reason.Of(err))
}
