package matching

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// distantPeers delays notes and messages, and their answers, by a time for each partition number.
type distantPeers struct {
	*Engine
	delays [16]atomic.Int64
}

func (p *distantPeers) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return p, true, nil
}

func (p *distantPeers) delayAll(d time.Duration) {
	for n := range p.delays {
		p.delays[n].Store(int64(d))
	}
}

func (p *distantPeers) travel(ctx context.Context, n int32, call func() error) (err error) {
	d := time.Duration(p.delays[n].Load())
	if pace.Sleep(ctx, d) {
		err = call()
	}
	if !pace.Sleep(ctx, d) {
		return ctx.Err()
	}
	return err
}

func (p *distantPeers) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (resp *v1.LinkTasksResponse, err error) {
	err = p.travel(ctx, req.GetPartition(), func() error { resp, err = p.Engine.LinkTasks(ctx, req); return err })
	return resp, err
}

func (p *distantPeers) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (resp *v1.DeliverMessagesResponse, err error) {
	if len(req.GetMessages()) == 0 {
		return p.Engine.DeliverMessages(ctx, req)
	}
	err = p.travel(ctx, req.GetPartition(), func() error { resp, err = p.Engine.DeliverMessages(ctx, req); return err })
	return resp, err
}

// withDistance runs a test in virtual time, with the queues p and q.
func withDistance(t *testing.T, partitions int, test func(dependencyRig, *distantPeers)) {
	inBubble(t, func(t *testing.T) {
		p := &distantPeers{}
		f := timelessFixture(t, Options{Router: newStore(t, ""), Peers: p})
		p.Engine = f.Engine
		f.makeQueue("p", partitions)
		f.makeQueue("q", partitions)
		test(dependencyRig{&mailRig{fixture: f}}, p)
	})
}

func TestAfter_searchesAllPartitionsAtOnceAndWaitsForNoOther(t *testing.T) {
	withDistance(t, 16, func(r dependencyRig, p *distantPeers) {
		parent, home := spec(""), keyhome.Home("k", 16)
		r.addTo("p", (home+15)%16, parent)
		p.delayAll(time.Second)
		p.delays[(home+1)%16].Store(int64(time.Minute))
		child, start := specAfter("p", parent), time.Now()
		child.After[0].Key = "k"
		r.expect("", "q", child)
		require.Less(r, time.Since(start), 8*time.Second)
		require.EqualValues(r, 1, r.get("q", child.GetId()).GetWaitingFor())
	})
}

func TestBatch_keepsNoPlaceForARefusedOrAbandonedMember(t *testing.T) {
	withDistance(t, 1, func(r dependencyRig, p *distantPeers) {
		final, parent := finalSpec(1), spec("")
		r.expect("", "q", final)
		r.expect("", "p", parent)
		p.delayAll(time.Second)
		for _, s := range []*v1.TaskSpec{specAfter("p", parent), memberOf(final, spec(""))} {
			ctx, cancel := context.WithTimeout(r.ctx, 1500*time.Millisecond)
			_, err := r.AddTasks(ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "p", Tasks: []*v1.TaskSpec{s}})
			cancel()
			require.Error(r, err)
		}
		time.Sleep(10 * time.Second)
		r.update("p", &v1.QueueConfig{MaxLength: 1}, "max_length")
		r.expect(reason.QueueFull, "p", memberOf(final, spec("")))
		p.delayAll(0)
		member := memberOf(final, spec(""))
		r.expect("", "q", member)
		r.run("q", member)
		r.run("q", final)
		r.awaitNoDependencies()
	})
}

func TestPurge_takesDependentsWhoseParentGoesFirst(t *testing.T) {
	withDistance(t, 2, func(r dependencyRig, _ *distantPeers) {
		parent := spec("")
		child, tolerant := specAfter("", parent), specAfter("", parent)
		grandchild := specAfter("", child)
		tolerant.IgnoreFailedDependencies = true
		r.addTo("q", 0, parent)
		r.addTo("q", 1, child, tolerant)
		r.addTo("q", 1, grandchild)
		_, err := r.PurgePartition(r.ctx, &v1.PurgePartitionRequest{Namespace: "default", Queue: "q"})
		require.NoError(r, err)
		time.Sleep(5 * time.Second)
		for _, s := range []*v1.TaskSpec{parent, child, tolerant, grandchild} {
			require.Equal(r, v1.TaskState_TASK_STATE_CANCELLED, r.get("q", s.GetId()).GetState())
		}
		r.awaitNoDependencies()
	})
}

func TestOutbox_learnsFromASlowPartitionThatATaskBelongsElsewhere(t *testing.T) {
	withDistance(t, 1, func(r dependencyRig, p *distantPeers) {
		stray := spec("")
		stray.Key = "customer"
		require.NotZero(r, keyhome.Home(stray.GetKey(), 16))
		r.expect("", "q", stray)
		r.setPartitionCount("q", 16)
		p.delayAll(messaging.DeliveryTime * 2 / 3)
		require.NoError(r, r.putSchedule("q", "s", 0))
		r.afterPeriods(3)
		require.Greater(r, r.describe("q").GetCounts().GetReady(), int64(1))
	})
}

func TestSchedules_waitOnlyForTheirOwnTasks(t *testing.T) {
	withDistance(t, 2, func(r dependencyRig, p *distantPeers) {
		require.NoError(r, r.putSchedule("q", "s", 0))
		other, down := r.afterPeriods(0).GetSpec(), 1-keyhome.Home("customer", 2)
		for keyhome.Home(other.Task.Key, 2) != down {
			other.Task.Key += "x"
		}
		p.delays[down].Store(int64(time.Hour))
		put := func() *v1.Schedule {
			resp, err := r.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "other", Spec: other})
			require.NoError(r, err)
			return resp.GetSchedule()
		}
		put()
		time.Sleep(schedulePeriod / 2)
		require.EqualValues(r, 3, r.afterPeriods(3).GetFired())
		require.EqualValues(r, 1, put().GetFired())
		p.delayAll(0)
		r.afterPeriods(4)
		require.Greater(r, put().GetFired(), int64(1))
	})
}

func TestAfter_holdsWhileNodesAreKilledAndQueuesResized(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		store, rng := newStore(t, ""), rand.New(rand.NewPCG(1, 2))
		r := &ring{owner: func(routing.Partition) int { return -1 }, engines: make([]*Engine, 3)}
		spread := func(nodes int) { r.setOwner(func(id routing.Partition) int { return int(id.Hash()>>8) % nodes }) }
		f, _, victim := newMortalNode(t, store, r, 0, true), newMortalNode(t, store, r, 1, true), newMortalNode(t, store, r, 2, true)
		spread(3)
		f.makeQueue("p", 4)
		f.makeQueue("q", 4)
		parents, started := map[string][]*v1.TaskSpec{}, map[string]bool{}
		add := func(queue string, tasks ...*v1.TaskSpec) bool {
			resp, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: queue, Tasks: tasks})
			for _, result := range resp.GetResults() {
				if result.GetError() != nil {
					return false
				}
			}
			return err == nil
		}
		work := func() {
			for _, queue := range []string{"q", "p"} {
				resp, _ := f.PollTasks(f.ctx, pollRequest(queue, 100, time.Second))
				for _, l := range resp.GetTasks() {
					for _, parent := range parents[l.GetId()] {
						require.True(t, started[parent.GetId()], "a task has overtaken its parent")
					}
					started[l.GetId()] = true
					_, _ = f.CompleteTasks(f.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: queue, LeaseTokens: [][]byte{l.GetLeaseToken()}})
				}
			}
		}
		rounds := 3
		if tier.Long() {
			rounds = 100
		}
		for round := range rounds {
			final := finalSpec(6)
			var members, children []*v1.TaskSpec
			for i := range 6 {
				members = append(members, memberOf(final, spec("")))
				children = append(children, specAfter("p", members...))
				if parents[children[i].GetId()], parents[final.GetId()] = members, members; i%2 == 0 {
					members[i].Key, children[i].Key = fmt.Sprint(rng.IntN(9)), fmt.Sprint(rng.IntN(9))
				}
			}
			addAll := func() bool { return add("q", final) && add("p", members...) && add("q", children...) }
			victim.writesLeft.Store(1 + rng.Int64N(20))
			addAll()
			work()
			victim.writesLeft.Store(0)
			_ = victim.Stop(f.ctx) // Its last writes fail.
			spread(2)
			for _, queue := range []string{"p", "q"} {
				f.setPartitionCount(queue, []int32{8, 2, 5}[round%3])
			}
			require.True(t, addAll())
			victim = newMortalNode(t, store, r, 2, round%2 == 1)
			spread(3)
			for start := time.Now(); len(started) < 13*(round+1); work() {
				require.Less(t, time.Since(start), 5*time.Minute, "a task is stuck")
			}
		}
	})
}
