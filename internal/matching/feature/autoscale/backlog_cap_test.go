package autoscale_test

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestBacklogCap_aFullPartitionGetsNoTasksAndMostPolls(t *testing.T) {
	const limit, backlog, full = 200, 201, 2
	for name, c := range map[string]*v1.QueueConfig{
		"configured count": {Partitions: 4, Scaling: &v1.QueueScaling{BacklogCap: limit}},
		"fixed count":      {Partitions: 1, Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_OFF, FixedPartitions: 4, BacklogCap: limit}},
		"scaling":          {Partitions: 4, Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, MinPartitions: 4, BacklogCap: limit}},
	} {
		t.Run(name, func(t *testing.T) {
			_, nodes := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, matchingtest.QuickScaling)
			f := nodes[0]
			f.CreateWith("q", c)
			await.True(t, "the queue has its partitions", func() bool { return f.Describe("q").GetScaling().GetTarget() == 4 })
			f.Add("q", tasksAt(full, backlog)...)
			await.True(t, "the backlog is known", func() bool { return f.QueueRow("q").GetPlacement().GetBacklogCap() == limit })
			ready := func() int64 { return f.Describe("q").GetPartitions()[full].GetCounts().GetReady() }
			for _, node := range nodes {
				node.Add("q", matchingtest.Specs(10)...)
			}
			require.EqualValues(t, backlog, ready())

			await.True(t, "polls go by it", func() bool { return queuerow.HasBacklog(f.Present(routing.Root("default", "q")).Counts()) })
			for i := range 60 {
				require.Len(t, nodes[i%3].Poll("q", 1, await.Limit, await.Limit), 1)
			}
			require.Less(t, ready(), int64(backlog-30), "it has served more than half of the polls")
		})
	}
}

// tasksAt returns tasks for one of four partitions that have the same room.
func tasksAt(partition int32, n int) []*v1.TaskSpec {
	return tasksUnder(routing.NewPlacement(4, nil, 0), partition, n)
}

func tasksUnder(placement routing.Placement, partition int32, n int) (tasks []*v1.TaskSpec) {
	for len(tasks) < n {
		s := matchingtest.Spec("x")
		if placement.Home(routing.TaskID(uuid.MustParse(s.GetId()))) == partition {
			tasks = append(tasks, s)
		}
	}
	return tasks
}

func TestBacklogCap_theCountFollowsTheConfiguration(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.CreateWith("q", &v1.QueueConfig{Partitions: 2, Scaling: &v1.QueueScaling{BacklogCap: 100}})
	for _, n := range []int32{2, 70, 68} {
		f.Update("q", &v1.QueueConfig{Partitions: n}, "partitions")
		await.True(t, "it has the new count", func() bool { return f.HasPartitions("q", n, true) })
	}
	f.SetScaling("q", nil)
	await.True(t, "the count is no longer managed", func() bool { return f.HasPartitions("q", 68, false) })
}

func TestBacklogCap_worksWhileOnlyAnotherPartitionThanTheRootIsUsed(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.CreateWith("q", &v1.QueueConfig{Partitions: 4, Scaling: &v1.QueueScaling{BacklogCap: 100}})
	f.Add("q", tasksAt(2, 150)...)
	await.True(t, "the backlog is known", func() bool { return f.QueueRow("q").GetPlacement().GetBacklogCap() > 0 })
}

func TestBacklogCap_addsGoOnBesideAPartitionThatIsLost(t *testing.T) {
	ring, nodes := matchingtest.NewCluster(t, 1, func(routing.Partition) int { return 0 }, matchingtest.QuickScaling)
	f := nodes[0]
	f.CreateWith("q", &v1.QueueConfig{Partitions: 4, Scaling: &v1.QueueScaling{BacklogCap: 1000}})
	await.True(t, "the queue has its partitions", func() bool { return f.Describe("q").GetScaling().GetTarget() == 4 })
	f.Add("q", tasksAt(1, 1)...)
	f.Add("q", tasksAt(2, 400)...)
	var placement routing.Placement
	await.True(t, "the partitions have confirmed a new placement", func() bool {
		placement = queuerow.PlacementOf(f.QueueRow("q"))
		return placement.Outline().Reach > 0 && confirmed(f, placement, 2) && confirmed(f, placement, 1)
	})

	ring.Mu.Lock()
	ring.Place = func(id routing.Partition) int { return -int(id.Number / 3) }
	ring.Mu.Unlock()
	root := f.Present(routing.Root("default", "q"))
	awaitRounds := func() {
		n := autoscale.Rounds(root)
		await.True(t, "the root has asked twice", func() bool { return autoscale.Rounds(root) >= n+2 })
	}
	awaitRounds()
	before := f.QueueRow("q").GetPlacement().GetVersion()
	f.Add("q", tasksUnder(placement, 1, 400)...)
	awaitRounds()
	require.Equal(t, before, f.QueueRow("q").GetPlacement().GetVersion())
}

// confirmed reports whether a partition would take new tasks without asking another.
func confirmed(f *matchingtest.Fixture, placement routing.Placement, n int32) bool {
	var items []partition.AddItem
	for len(items) < 100 {
		if id := routing.TaskID(uuid.Must(uuid.NewV7())); placement.Home(id) == n {
			items = append(items, partition.AddItem{ID: id, Result: partition.NeedsLookup})
		}
	}
	p := f.Present(routing.Root("default", "q").Sibling(n))
	return queuerow.HasBacklog(p.Counts()) && len(homes.WhomToAsk(p, items, f.Now())) == 0
}
