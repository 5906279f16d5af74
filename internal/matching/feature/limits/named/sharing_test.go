package named_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var threeQueues = []string{"q", "chat", "summaries"}

func TestLimit_usesItsScarcerQuotaAndExceedsNeither(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for name, c := range map[string]struct {
		tokens [3]float64
		batch  int
		// The least that two minutes must use.
		requests, used float64
	}{
		"requests are scarce": {tokens: [3]float64{10, 20, 100}, requests: 0.9 * 600},
		"tokens are scarce":   {tokens: [3]float64{100, 750, 7500}, used: 0.9 * 300_000},
		"in batches":          {tokens: [3]float64{400, 400, 400}, batch: 32, used: 0.9 * 300_000},
	} {
		t.Run(name, func(t *testing.T) {
			withLimit(t, quotas(300, 150_000), threeQueues, func(r rig) {
				for i, queue := range threeQueues {
					r.add(queue, fmt.Sprint("tenant", i), 1200, c.tokens[i])
					r.work(worker{queue: queue, count: 3, batch: c.batch})
				}
				time.Sleep(30 * time.Second)
				from := time.Now()
				time.Sleep(2 * time.Minute)
				r.requireWithin(300, 150_000)
				calls := r.since(from)
				tasks, tokens := total(calls)
				require.GreaterOrEqual(r, float64(len(calls)), c.requests)
				require.GreaterOrEqual(r, tokens, c.used)
				require.GreaterOrEqual(r, 2*tasks, len(calls)*c.batch)
			})
		})
	}
}

func TestLimit_letsTenantsTakeTurnsByCost(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	withLimit(t, quotas(6000, 60_000), threeQueues, func(r rig) {
		r.add("q", "cheap", 3000, 50)
		r.add("q", "dear", 300, 4000)
		r.add("chat", "twice", 300, 500)
		r.add("summaries", "twice", 300, 500)
		for _, queue := range threeQueues {
			r.work(worker{queue: queue, count: 4, took: 50 * time.Millisecond})
		}
		time.Sleep(100 * time.Second)
		_, all := total(r.since(r.began))
		for _, tenant := range []string{"cheap", "dear", "twice"} {
			_, tokens := total(r.since(r.began, of(tenant)))
			require.InDelta(r, 1.0/3, tokens/all, 0.04, tenant)
		}
		status := r.status()
		require.True(r, status.GetWaiting())
		require.Len(r, status.GetUsers(), 4)
		require.InDelta(r, 57_000, status.GetRates()[1].GetUsed(), 4500)
	})
}

func TestLimit_keepsRoomForUrgentWorkAndSmallTenants(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, batch := range []int{0, 64} {
		withLimit(t, quotas(1200, 600_000), threeQueues, func(r rig) {
			r.work(worker{queue: "q", batch: batch})
			r.work(worker{queue: "chat", count: 1})
			r.add("q", "alone", 20, 400)
			idle := r.served("alone", 20, time.Minute)
			r.add("q", "upload", 6000, 400)
			for round := range 12 {
				time.Sleep(7300 * time.Millisecond)
				r.add("chat", "chat", 1, 1500, urgent)
				require.Less(r, r.served("chat", round+1, time.Minute), time.Second)
				tenant := fmt.Sprint("small", round)
				r.add("q", tenant, 20, 400)
				require.Less(r, r.served(tenant, 20, time.Minute), idle+2*time.Second, "in batches of %d", batch)
			}
			r.requireWithin(1200, 600_000)
		})
	}
}

func TestLimit_doesNotBatchASmallTenantWithTheEndOfALargeBacklog(t *testing.T) {
	withLimit(t, quotas(1200, 600_000), []string{"q"}, func(r rig) {
		r.add("q", "upload", 100, 1000)
		r.add("q", "small", 8, 100)
		r.work(worker{queue: "q", batch: 128})
		r.served("small", 8, time.Minute)
		for _, c := range r.since(r.began) {
			require.Equal(r, c.tenant, c.tenants[len(c.tenants)-1])
		}
	})
}

func TestLimit_letsTheQueuesOfOneTenantTakeTurns(t *testing.T) {
	for _, tenant := range []string{"", "ann"} {
		withLimit(t, quotas(1200, 60_000), threeQueues, func(r rig) {
			inChat := func(c call) bool { return c.queue == "chat" }
			r.work(worker{queue: "q", count: 4})
			r.work(worker{queue: "chat", count: 4})
			r.add("q", tenant, 1000, 100)
			time.Sleep(3 * time.Second)
			from := time.Now()
			r.add("chat", tenant, 100, 400)
			r.await(time.Second, func() bool { return len(r.since(from, inChat)) > 0 })
			time.Sleep(20 * time.Second)
			_, all := total(r.since(from))
			_, chat := total(r.since(from, inChat))
			require.InDelta(r, 0.5, chat/all, 0.06)
		})
	}
}

func TestLimit_doesNotSaveUpForATaskThatUrgentWorkCrowdsOut(t *testing.T) {
	config := &v1.LimitConfig{Rates: []*v1.LimitRate{{Name: "tokens", Amount: 1000, Per: durationpb.New(3 * time.Second)}}}
	withLimit(t, config, []string{"q", "chat", "dear"}, func(r rig) {
		for _, queue := range []string{"q", "chat", "dear"} {
			r.work(worker{queue: queue, count: 4, took: 50 * time.Millisecond})
		}
		var dear string
		for i := range 40 {
			r.add("chat", "chat", 1, 60, urgent)
			if i == 6 {
				dear = r.add("dear", "dear", 1, 700)[0].GetId()
				r.add("q", "cheap", 400, 50)
			}
			time.Sleep(500 * time.Millisecond)
		}
		_, tokens := total(r.since(time.Now().Add(-12 * time.Second)))
		require.Greater(r, tokens, 0.85*4000)
		require.Zero(r, r.byTenant()["dear"])
		explained, err := r.ExplainTask(r.Ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: "dear", Id: dear})
		require.NoError(r, err)
		require.True(r, explained.GetStart().GetAtLeast(), "%v", explained)

		r.served("dear", 1, 7*time.Second)
	})
}

func TestBatch_ofSeveralTenantsTakesTheFirstOfTheirTurnsAndChargesEach(t *testing.T) {
	withLimit(t, quotas(1200, 600_000), []string{"q"}, func(r rig) {
		addTo := func(partition int32, tenant string, n int) {
			specs := matchingtest.SharedSpecs(n, tenant, 0)
			for _, s := range specs {
				s.Cost = cost{"tokens": 400}
			}
			r.AddTo("q", partition, specs...)
		}
		addTo(0, "upload", 1000)
		r.work(worker{queue: "q", batch: 64})
		time.Sleep(4 * time.Second)
		addTo(1, "upload", 7)
		time.Sleep(2 * time.Second)

		addTo(1, "small", 5)
		r.served("small", 5, 3*time.Second)
		calls := r.since(r.began)
		require.Len(r, calls[len(calls)-1].ids, 12)
		time.Sleep(time.Second)
		users := r.status().GetUsers()
		require.Len(r, users, 2)
		require.Equal(r, "small", users[1].GetFairnessKey())
		require.Less(r, users[1].GetShare(), 0.06)
		require.Positive(r, users[1].GetShare())
	})
}

func TestLimit_keepsNothingForAQueueOrAKindWithoutWorkers(t *testing.T) {
	withLimit(t, quotas(600, 1e6), threeQueues, func(r rig) {
		kind := func(kind string) func(*v1.TaskSpec) { return func(s *v1.TaskSpec) { s.Kind = kind } }
		r.add("chat", "nobody", 100, 0, urgent)
		r.add("q", "nobody", 100, 0, urgent, kind("unknown"))
		r.add("q", "first", 1000, 0, kind("first"))
		r.work(worker{queue: "q", count: 4, kinds: []string{"first"}})
		r.work(worker{queue: "q", count: 1, kinds: []string{"second"}})
		time.Sleep(30 * time.Second)
		require.Greater(r, r.byTenant()["first"], 270)
		for n := range 8 {
			r.add("q", "second", 1, 0, kind("second"))
			require.Less(r, r.served("second", n+1, time.Minute), time.Second)
		}
		require.Zero(r, r.byTenant()["nobody"])
	})
}

func TestLimit_boundsTheRequestsThatRunInAllItsQueues(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	withLimit(t, &v1.LimitConfig{Concurrency: new(int32(5))}, threeQueues, func(r rig) {
		for i, queue := range threeQueues {
			r.add(queue, queue, 200, 0)
			r.work(worker{queue: queue, count: 6, took: time.Second, batch: 10 * (i % 2)})
		}
		for _, queue := range threeQueues {
			r.served(queue, 200, 100*time.Second)
		}
		require.Equal(r, 5, r.mostOpen)
		time.Sleep(3 * time.Second)
		require.Zero(r, r.status().GetRunning())
	})
}

func TestLimit_holdsThroughChangesOfOwnersAndPartitions(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for seed := range uint64(2) {
		matchingtest.InBubble(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			ring := &matchingtest.Ring{Place: func(routing.Partition) int { return 0 }, Engines: make([]*matching.Engine, 3)}
			store := matchingtest.NewStore(t, "")
			var nodes []*matchingtest.MortalNode
			for i := range 3 {
				nodes = append(nodes, matchingtest.NewMortalNode(t, store, ring, i, true))
			}
			config := quotas(300, 100_000)
			config.Concurrency = new(int32(4))
			runWith(nodes[0].Fixture, config, threeQueues, func(r rig) {
				for i, queue := range threeQueues {
					r.add(queue, queue, 600, []float64{100, 1000, 8000}[i])
					r.work(worker{queue: queue, count: 3, took: 400 * time.Millisecond})
				}
				for round := range 20 {
					time.Sleep(time.Duration(rng.Int64N(int64(10 * time.Second))))
					shift := rng.IntN(3)
					ring.SetOwner(func(id routing.Partition) int { return (shift + int(id.Number) + len(id.Queue)) % 3 })
					if round%5 == 0 {
						r.SetPartitionCount("q", 1+rng.Int32N(8))
					}
				}
				r.requireWithin(300, 100_000)
				require.LessOrEqual(r, r.mostOpen, 4)
				_, tokens := total(r.since(r.began))
				require.Greater(r, tokens/time.Since(r.began).Minutes(), 70_000.0)
			})
		})
	}
}

func TestHoldQueue_holdsAllQueuesOfALimit(t *testing.T) {
	withLimit(t, quotas(6000, 1e6), threeQueues, func(r rig) {
		hold := func() {
			resp, err := r.HoldQueue(r.Ctx, &v1.HoldQueueRequest{Namespace: "default", Queue: "q", Limit: new(true), Duration: durationpb.New(time.Minute)})
			require.NoError(r, err)
			require.Equal(r, "provider", resp.GetLimit())
		}
		r.work(worker{queue: "chat"})
		hold()
		r.add("chat", "held", 5, 0)
		require.InDelta(r, 61, r.served("held", 5, 2*time.Minute).Seconds(), 1)

		hold()
		r.add("chat", "resumed", 5, 0)
		time.Sleep(time.Second)
		resp, err := r.ResumeLimit(r.Ctx, &v1.ResumeLimitRequest{Namespace: "default", Name: "provider"})
		require.NoError(r, err)
		require.True(r, resp.GetResumed())
		r.served("resumed", 5, time.Second)
	})
}
