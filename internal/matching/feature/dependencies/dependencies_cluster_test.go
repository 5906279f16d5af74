package dependencies_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// withDistance runs a test in virtual time, with the queues p and q.
func withDistance(t *testing.T, partitions int, test func(matchingtest.DependencyRig, *matchingtest.DistantPeers)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		p := &matchingtest.DistantPeers{}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: p})
		p.Engine = f.Engine
		f.MakeQueue("p", partitions)
		f.MakeQueue("q", partitions)
		test(matchingtest.DependencyRig{MailRig: &matchingtest.MailRig{Fixture: f}}, p)
	})
}

func TestAfter_searchesAllPartitionsAtOnceAndWaitsForNoOther(t *testing.T) {
	withDistance(t, 16, func(r matchingtest.DependencyRig, p *matchingtest.DistantPeers) {
		parent, home := matchingtest.Spec(""), keyhome.Home("k", 16)
		r.AddTo("p", (home+15)%16, parent)
		p.DelayAll(time.Second)
		p.Delays[(home+1)%16].Store(int64(time.Minute))
		child, start := matchingtest.SpecAfter("p", parent), time.Now()
		child.After[0].Key = "k"
		r.Expect("", "q", child)
		require.Less(r, time.Since(start), 8*time.Second)
		require.EqualValues(r, 1, r.Get("q", child.GetId()).GetWaitingFor())
	})
}

func TestBatch_keepsNoPlaceForARefusedOrAbandonedMember(t *testing.T) {
	withDistance(t, 1, func(r matchingtest.DependencyRig, p *matchingtest.DistantPeers) {
		final, parent := matchingtest.FinalSpec(1), matchingtest.Spec("")
		r.Expect("", "q", final)
		r.Expect("", "p", parent)
		p.DelayAll(time.Second)
		for _, s := range []*v1.TaskSpec{matchingtest.SpecAfter("p", parent), matchingtest.MemberOf(final, matchingtest.Spec(""))} {
			ctx, cancel := context.WithTimeout(r.Ctx, 1500*time.Millisecond)
			_, err := r.AddTasks(ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "p", Tasks: []*v1.TaskSpec{s}})
			cancel()
			require.Error(r, err)
		}
		time.Sleep(10 * time.Second)
		r.Update("p", &v1.QueueConfig{MaxLength: 1}, "max_length")
		r.Expect(reason.QueueFull, "p", matchingtest.MemberOf(final, matchingtest.Spec("")))
		p.DelayAll(0)
		member := matchingtest.MemberOf(final, matchingtest.Spec(""))
		r.Expect("", "q", member)
		run(r, "q", member)
		run(r, "q", final)
		awaitNoDependencies(r)
	})
}

func TestPurge_takesDependentsWhoseParentGoesFirst(t *testing.T) {
	withDistance(t, 2, func(r matchingtest.DependencyRig, _ *matchingtest.DistantPeers) {
		parent := matchingtest.Spec("")
		child, tolerant := matchingtest.SpecAfter("", parent), matchingtest.SpecAfter("", parent)
		grandchild := matchingtest.SpecAfter("", child)
		tolerant.IgnoreFailedDependencies = true
		r.AddTo("q", 0, parent)
		r.AddTo("q", 1, child, tolerant)
		r.AddTo("q", 1, grandchild)
		_, err := r.PurgePartition(r.Ctx, &v1.PurgePartitionRequest{Namespace: "default", Queue: "q"})
		require.NoError(r, err)
		time.Sleep(5 * time.Second)
		for _, s := range []*v1.TaskSpec{parent, child, tolerant, grandchild} {
			require.Equal(r, v1.TaskState_TASK_STATE_CANCELLED, r.Get("q", s.GetId()).GetState())
		}
		awaitNoDependencies(r)
	})
}

func TestOutbox_learnsFromASlowPartitionThatATaskBelongsElsewhere(t *testing.T) {
	withDistance(t, 1, func(r matchingtest.DependencyRig, p *matchingtest.DistantPeers) {
		stray := matchingtest.Spec("")
		stray.Key = "customer"
		require.NotZero(r, keyhome.Home(stray.GetKey(), 16))
		r.Expect("", "q", stray)
		r.SetPartitionCount("q", 16)
		p.DelayAll(messaging.DeliveryTime * 2 / 3)
		require.NoError(r, r.PutPeriodicSchedule("q", "s", 0))
		r.AfterPeriods(3)
		require.Greater(r, r.Describe("q").GetCounts().GetReady(), int64(1))
	})
}

func TestSchedules_waitOnlyForTheirOwnTasks(t *testing.T) {
	withDistance(t, 2, func(r matchingtest.DependencyRig, p *matchingtest.DistantPeers) {
		require.NoError(r, r.PutPeriodicSchedule("q", "s", 0))
		other, down := r.AfterPeriods(0).GetSpec(), 1-keyhome.Home("customer", 2)
		for keyhome.Home(other.Task.Key, 2) != down {
			other.Task.Key += "x"
		}
		p.Delays[down].Store(int64(time.Hour))
		put := func() *v1.Schedule {
			resp, err := r.PutSchedule(r.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "other", Spec: other})
			require.NoError(r, err)
			return resp.GetSchedule()
		}
		put()
		time.Sleep(matchingtest.SchedulePeriod / 2)
		require.EqualValues(r, 3, r.AfterPeriods(3).GetFired())
		require.EqualValues(r, 1, put().GetFired())
		p.DelayAll(0)
		r.AfterPeriods(4)
		require.Greater(r, put().GetFired(), int64(1))
	})
}

func TestAfter_holdsWhileNodesAreKilledAndQueuesResized(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		store, rng := matchingtest.NewStore(t, ""), rand.New(rand.NewPCG(1, 2))
		r := &matchingtest.Ring{Place: func(routing.Partition) int { return -1 }, Engines: make([]*matching.Engine, 3)}
		spread := func(nodes int) { r.SetOwner(func(id routing.Partition) int { return int(id.Hash()>>8) % nodes }) }
		f, _, victim := matchingtest.NewMortalNode(t, store, r, 0, true), matchingtest.NewMortalNode(t, store, r, 1, true), matchingtest.NewMortalNode(t, store, r, 2, true)
		spread(3)
		f.MakeQueue("p", 4)
		f.MakeQueue("q", 4)
		parents, started := map[string][]*v1.TaskSpec{}, map[string]bool{}
		add := func(queue string, tasks ...*v1.TaskSpec) bool {
			resp, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: queue, Tasks: tasks})
			for _, result := range resp.GetResults() {
				if result.GetError() != nil {
					return false
				}
			}
			return err == nil
		}
		work := func() {
			for _, queue := range []string{"q", "p"} {
				resp, _ := f.PollTasks(f.Ctx, matchingtest.PollRequest(queue, 100, time.Second))
				for _, l := range resp.GetTasks() {
					for _, parent := range parents[l.GetId()] {
						require.True(t, started[parent.GetId()], "a task has overtaken its parent")
					}
					started[l.GetId()] = true
					_, _ = f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: queue, LeaseTokens: [][]byte{l.GetLeaseToken()}})
				}
			}
		}
		rounds := 3
		if tier.Long() {
			rounds = 100
		}
		for round := range rounds {
			final := matchingtest.FinalSpec(6)
			var members, children []*v1.TaskSpec
			for i := range 6 {
				members = append(members, matchingtest.MemberOf(final, matchingtest.Spec("")))
				children = append(children, matchingtest.SpecAfter("p", members...))
				if parents[children[i].GetId()], parents[final.GetId()] = members, members; i%2 == 0 {
					members[i].Key, children[i].Key = fmt.Sprint(rng.IntN(9)), fmt.Sprint(rng.IntN(9))
				}
			}
			addAll := func() bool { return add("q", final) && add("p", members...) && add("q", children...) }
			victim.WritesLeft.Store(1 + rng.Int64N(20))
			addAll()
			work()
			victim.WritesLeft.Store(0)
			_ = victim.Stop(f.Ctx) // Its last writes fail.
			spread(2)
			for _, queue := range []string{"p", "q"} {
				f.SetPartitionCount(queue, []int32{8, 2, 5}[round%3])
			}
			require.True(t, addAll())
			victim = matchingtest.NewMortalNode(t, store, r, 2, round%2 == 1)
			spread(3)
			for start := time.Now(); len(started) < 13*(round+1); work() {
				require.Less(t, time.Since(start), 5*time.Minute, "a task is stuck")
			}
		}
	})
}
