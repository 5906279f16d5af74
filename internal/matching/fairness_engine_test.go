package matching

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func sharedSpecs(n int, key string, priority int32) []*v1.TaskSpec {
	specs := make([]*v1.TaskSpec, n)
	for i := range specs {
		specs[i] = spec(fmt.Sprint(i))
		specs[i].FairnessKey, specs[i].Priority = key, priority
	}
	return specs
}

func (f *fixture) update(queue string, c *v1.QueueConfig, paths ...string) {
	f.Helper()
	_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue, Config: c, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths}})
	require.NoError(f, err)
}

func TestFairness_holds_over_a_backlog_in_the_store_and_a_restart(t *testing.T) {
	r := newStore(t, "")
	small := func(o *Options) { o.Limits.WindowTasks = 100 }
	f := newFixture(t, r, small)
	const big, keys, each = 2000, 10, 20
	for range big / 500 {
		f.add("q", sharedSpecs(500, "big", 0)...)
	}
	for i := range keys {
		f.add("q", sharedSpecs(each, fmt.Sprint("small", i), 0)...)
	}
	f.add("q", sharedSpecs(5, "urgent", 1)...)
	require.NoError(t, f.Stop(f.ctx))

	f = newFixture(t, r, small)
	require.Equal(t, "urgent", f.get("q", f.poll("q", 1, 0, 0)[0].GetId()).GetFairnessKey())
	done, left := 0, keys*each
	for left > 0 {
		got := f.poll("q", 20, 0, 0)
		require.NotEmpty(t, got)
		f.complete("q", got...)
		for i, task := range got {
			if done+i < 4 {
				require.EqualValues(t, 1, task.GetPriority())
			}
			if k := task.GetFairnessKey(); k != "big" && k != "urgent" {
				left--
			}
		}
		done += len(got)
	}
	require.LessOrEqual(t, done, 5+(keys+1)*each*3/2)
}

func TestRateLimit_of_a_queue_over_its_partitions(t *testing.T) {
	tier.Declare(t, tier.CI)
	for _, partitions := range []int{1, 4} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			f := newFixture(t, newStore(t, ""), nil)
			f.makeQueue("q", partitions)
			rate := 20.0
			f.update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
			f.add("q", sharedSpecs(100, "", 0)...)
			begun := time.Now()
			n := 0
			for n < 50 {
				got := f.poll("q", 100, 5*time.Second, 0)
				n += len(got)
				f.complete("q", got...)
			}
			// A burst is no more than a second's, however many partitions there are.
			require.Greater(t, time.Since(begun), time.Duration(float64(n-20)/rate*float64(time.Second)))
			rate = 0
			f.update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
			require.True(t, f.describe("q").GetStats().GetRateLimited())

			f.update("q", &v1.QueueConfig{}, "rate_limit")
			for n < 100 {
				got := f.poll("q", 100, 5*time.Second, 0)
				require.NotEmpty(t, got)
				n += len(got)
				f.complete("q", got...)
			}
			require.False(t, f.describe("q").GetStats().GetRateLimited())
		})
	}
}

func TestRateLimit_of_keys_through_the_queue(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Limits.WindowTasks = 50 })
	zero := 0.0
	f.makeQueue("q", 1)
	f.update("q", &v1.QueueConfig{FairnessKeys: []*v1.FairnessKey{{Key: "stopped", RateLimit: &zero}, {Key: "b", Weight: 3}}}, "fairness_keys")
	f.add("q", sharedSpecs(300, "stopped", 0)...)
	f.add("q", append(sharedSpecs(200, "a", 0), sharedSpecs(200, "b", 0)...)...)
	n := map[string]int{}
	for range 20 {
		got := f.poll("q", 10, 5*time.Second, 0)
		require.NotEmpty(t, got)
		for _, task := range got {
			n[task.GetFairnessKey()]++
		}
		f.complete("q", got...)
	}
	require.Zero(t, n["stopped"])
	require.InDelta(t, 3, float64(n["b"])/float64(n["a"]), 0.3)
	f.update("q", &v1.QueueConfig{}, "fairness_keys")
	await.True(t, "all tasks are delivered", func() bool {
		got := f.poll("q", 100, time.Second, 0)
		for _, task := range got {
			n[task.GetFairnessKey()]++
		}
		f.complete("q", got...)
		return n["stopped"] == 300 && n["a"] == 200 && n["b"] == 200
	})
}

func TestRateLimit_of_a_key_holds_over_the_partitions_of_several_nodes(t *testing.T) {
	_, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	f := fs[0]
	f.makeQueue("q", 6)
	f.update("q", &v1.QueueConfig{KeyRateLimit: new(1e-6), FairnessKeys: []*v1.FairnessKey{{Key: "fast", RateLimit: new(1e4)}}}, "key_rate_limit", "fairness_keys")
	for range 12 {
		f.add("q", slices.Concat(sharedSpecs(5, "a", 0), sharedSpecs(5, "b", 0), sharedSpecs(5, "fast", 0))...)
	}
	n := map[string]int{}
	await.True(t, "every key has had what its limit allows", func() bool {
		for _, f := range fs {
			for _, task := range f.poll("q", 10, 100*time.Millisecond, 0) {
				n[task.GetFairnessKey()]++
			}
		}
		return n["fast"] == 60 && n["a"] > 0 && n["b"] > 0
	})
	require.Equal(t, map[string]int{"a": 1, "b": 1, "fast": 60}, n)
}

func TestDescribe_shows_priorities_and_partitions(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	f.add("q", sharedSpecs(100, "", 1)...)
	f.add("q", sharedSpecs(50, "", 9)...)
	got := f.poll("q", 10, 5*time.Second, 0)
	require.NotEmpty(t, got)
	d := f.describe("q")
	require.Len(t, d.GetPriorities(), 2)
	require.EqualValues(t, 1, d.GetPriorities()[0].GetPriority())
	require.EqualValues(t, 5, d.GetPriorities()[1].GetPriority())
	require.EqualValues(t, 150-len(got), d.GetPriorities()[0].GetReady()+d.GetPriorities()[1].GetReady())
	require.EqualValues(t, 150-len(got), d.GetCounts().GetReady())
	require.Positive(t, d.GetPriorities()[0].GetAddRate())
	require.Positive(t, d.GetPriorities()[1].GetBacklogAge().AsDuration())
	require.Len(t, d.GetPollers(), 1)
	require.Len(t, d.GetPartitions(), 4)
	pollers := 0
	for i, p := range d.GetPartitions() {
		require.Equal(t, i == 0, p.Parent == nil)
		require.Zero(t, p.GetParent())
		require.True(t, p.GetLoaded())
		require.Positive(t, p.GetStats().GetAddRate())
		pollers += len(p.GetPollers())
	}
	require.Positive(t, pollers)
}

func TestListQueues_counts_due_tasks_of_a_queue_that_is_not_loaded_as_ready(t *testing.T) {
	r := newStore(t, "")
	f := newFixture(t, r, nil)
	soon, late := spec("soon"), spec("late")
	soon.RunAt = timestamppb.New(time.Now().Add(50 * time.Millisecond))
	late.RunAt = timestamppb.New(time.Now().Add(time.Hour))
	f.add("q", soon, late)
	require.NoError(t, f.Stop(f.ctx))
	f = newFixture(t, r, nil)
	await.True(t, "one task is ready", func() bool {
		resp, err := f.ListQueues(f.ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 10})
		require.NoError(t, err)
		c := resp.GetQueues()[0].GetCounts()
		require.EqualValues(t, 2, c.GetReady()+c.GetDelayed())
		return c.GetReady() == 1
	})
}

// All partitions change their nodes again and again, the root with them.
func TestRateLimit_of_a_queue_holds_while_its_partitions_move_between_nodes(t *testing.T) {
	tier.Declare(t, tier.CI)
	place := func(by int32) func(routing.Partition) int {
		return func(id routing.Partition) int { return int(id.Number+by) % 3 }
	}
	r, fs := newCluster(t, 3, place(0), nil)
	f := fs[0]
	f.makeQueue("q", 6)
	rate := 10.0
	f.update("q", &v1.QueueConfig{RateLimit: &rate}, "rate_limit")
	f.add("q", sharedSpecs(200, "", 0)...)
	begun := time.Now()
	for n, moves := 0, int32(0); n < 40; {
		got := fs[moves%3].poll("q", 3, time.Second, 0)
		if n += len(got); len(got) > 0 {
			f.complete("q", got...)
		}
		require.LessOrEqual(t, float64(n), rate*time.Since(begun).Seconds()+rate, "after %d moves", moves)
		if n/5 > int(moves) {
			moves++
			r.setOwner(place(moves))
		}
	}
}
