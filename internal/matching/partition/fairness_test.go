package partition_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// taskShare is what a task says about its turn.
type taskShare struct {
	priority uint8
	key      string
	weight   float32
}

// addShares adds tasks in one call; their payload is the number of their place in all
// that the rig has added, and their kind the key.
func (r *rig) addShares(shares ...taskShare) {
	var tasks []rows.Body
	for _, s := range shares {
		r.added++
		tasks = append(tasks, rows.Body{Kind: s.key, Priority: s.priority, FairKey: s.key, Weight: s.weight,
			Payload: binary.BigEndian.AppendUint32(nil, r.added)})
	}
	r.add(tasks...)
}

func repeat(n int, s taskShare) []taskShare { return slices.Repeat([]taskShare{s}, n) }

// work polls up to n tasks, completes them, and returns what they are.
func (r *rig) work(n int) (done []rows.Body) {
	for _, g := range r.pollNow(n) {
		done = append(done, g.Body)
		require.True(r.t, r.complete(g))
	}
	return done
}

// workAll works everything off, n at a time.
func (r *rig) workAll(n int) (done []rows.Body) {
	for {
		got := r.work(n)
		if len(got) == 0 {
			return done
		}
		done = append(done, got...)
	}
}

func number(b rows.Body) uint32 { return binary.BigEndian.Uint32(b.Payload) }

func keysOf(done []rows.Body) map[string]int {
	n := map[string]int{}
	for _, b := range done {
		n[b.FairKey]++
	}
	return n
}

func TestPriority_lower_goes_first_and_none_is_the_default(t *testing.T) {
	for _, window := range []int{4, 1000} { // only some in memory, or all
		r := newRig(t, partition.Limits{WindowTasks: window})
		for range 5 {
			r.addShares(taskShare{priority: 5}, taskShare{priority: 4}, taskShare{}, taskShare{priority: 2}, taskShare{priority: 1}, taskShare{priority: 3})
		}
		var priorities []uint8
		var last [rows.MaxPriority + 1]uint32
		for _, b := range r.workAll(3) {
			priority := b.Priority
			if priority == 0 {
				priority = rows.DefaultPriority
			}
			require.Greater(t, number(b), last[priority], "within a priority, in the order of adding")
			last[priority] = number(b)
			priorities = append(priorities, priority)
		}
		require.Len(t, priorities, 30)
		require.IsNonDecreasing(t, priorities, "window %d", window)
	}
}

func TestPriority_of_a_retry_is_that_of_its_task(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addShares(taskShare{priority: 1})
	g := r.pollNow(1)
	r.addShares(repeat(10, taskShare{})...)
	require.True(t, r.fail(g[0]))
	r.pass(time.Minute)
	require.EqualValues(t, 1, r.work(1)[0].Priority)
}

// The window decides what is in memory, not what goes next.
func TestOrder_does_not_depend_on_what_is_in_memory(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for seed := range uint64(20) {
		var orders [2][]uint32
		for i, limits := range []partition.Limits{{}, {WindowTasks: 7, BatchBytes: 900}} {
			rng := rand.New(rand.NewPCG(seed, 5))
			r := newRig(t, limits)
			for range 60 {
				var some []taskShare
				for range rng.IntN(30) {
					some = append(some, taskShare{uint8(rng.IntN(rows.MaxPriority + 1)), string(rune('a' + rng.IntN(6))), float32(rng.IntN(4))})
				}
				r.addShares(some...)
				for n := rng.IntN(20); n > 0; {
					done := r.work(n)
					for _, b := range done {
						orders[i] = append(orders[i], number(b))
					}
					if n -= len(done); len(done) == 0 {
						break
					}
				}
			}
			for _, b := range r.workAll(5) {
				orders[i] = append(orders[i], number(b))
			}
		}
		require.Equal(t, orders[0], orders[1], "seed %d", seed)
	}
}

func TestFairness_small_keys_are_not_kept_waiting_by_a_large_one(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	const big, small, each = 100_000, 99, 100
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprintf("restart=%v", restart), func(t *testing.T) {
			r := newRig(t, partition.Limits{RecentIDs: 1000})
			for range big / 1000 {
				r.addShares(repeat(1000, taskShare{key: "big"})...)
			}
			for i := range small {
				r.addShares(repeat(each, taskShare{key: fmt.Sprint(i)})...)
			}
			if restart {
				r.Load()
				r.rest()
			}
			done, left := 0, small*each
			for left > 0 {
				got := r.work(50)
				require.NotEmpty(t, got)
				done += len(got)
				left -= len(got) - keysOf(got)["big"]
			}
			fair := (small + 1) * each
			t.Logf("the small ones were done after %d tasks, %.2f of equal sharing", done, float64(done)/float64(fair))
			require.LessOrEqual(t, float64(done), 1.5*float64(fair))
			requireReadyAtMost(r, 8192*9/8)
		})
	}
}

func TestFairness_weights_make_shares(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	weights := map[string]float32{"a": 1, "b": 2, "c": 5}
	for _, own := range []bool{true, false} { // said by the tasks, or by the queue
		r := newRig(t, partition.Limits{WindowTasks: 200})
		if !own {
			r.setLimits(partition.Fairness{Keys: map[string]partition.KeySetting{"a": {Weight: 1}, "b": {Weight: 2}, "c": {Weight: 5}}})
		}
		for _, key := range []string{"c", "a", "b"} {
			s := taskShare{key: key}
			if own {
				s.weight = weights[key]
			}
			for range 5 {
				r.addShares(repeat(1000, s)...)
			}
		}
		var got []rows.Body
		for len(got) < 4000 {
			got = append(got, r.work(20)...)
		}
		n := keysOf(got)
		for key, w := range weights {
			want := float64(len(got)) * float64(w) / 8
			require.InEpsilon(t, want, float64(n[key]), 0.05, "key %s, weights of tasks %v", key, own)
		}
	}
}

// Keys that come and go, one task at a time, do not keep one waiting that has many.
func TestFairness_new_keys_do_not_starve_old_ones(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addShares(repeat(200, taskShare{key: "old"})...)
	// One task goes for each new key, so that more and more of them wait: the old one
	// has one of n shares when n keys have tasks.
	old, share := 0, 0.0
	for i := range 2000 {
		r.addShares(taskShare{key: fmt.Sprint("new", i)})
		ready, _, _ := r.InMemory()
		share += 1 / float64(ready-(200-old)+1)
		old += keysOf(r.work(1))["old"]
	}
	require.InEpsilon(t, share, float64(old), 0.1)
}

func TestFairness_a_key_that_waits_in_line_keeps_its_order_after_a_restart(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 10})
	for range 20 {
		r.addShares(append(repeat(50, taskShare{key: "a"}), repeat(2, taskShare{})...)...)
	}
	r.work(7)
	r.Load()
	for range 5 {
		r.addShares(taskShare{key: "a"}, taskShare{})
	}
	last := map[string]uint32{}
	for _, b := range r.workAll(4) {
		require.Greater(t, number(b), last[b.FairKey], "of key %q", b.FairKey)
		last[b.FairKey] = number(b)
	}
	require.Len(t, last, 2)
	r.pass(time.Hour)
	require.Zero(t, r.Queue.Store.Count(rows.SpacePasses, r.UID), "what is useless is swept")
}

func TestFairness_with_more_keys_than_are_remembered(t *testing.T) {
	// A key that fills its place over and over gains nothing from being forgotten.
	r := newRig(t, partition.Limits{FairnessKeys: 50, WindowTasks: 500})
	rng := rand.New(rand.NewPCG(1, 1))
	var got []rows.Body
	for range 300 {
		shares := repeat(4, taskShare{key: "greedy"})
		for range 8 {
			shares = append(shares, taskShare{key: fmt.Sprint(rng.IntN(400))})
		}
		r.addShares(shares...)
		got = append(got, r.work(8)...)
		require.LessOrEqual(t, r.KeysRemembered(), 51)
	}
	// 8 are done of 12 that come each round; the others ask for 8 of 400 keys, so a
	// fair part leaves greedy little.
	n := keysOf(got)
	require.Less(t, n["greedy"], len(got)/8)
	require.Equal(t, 300*12, len(got)+len(r.workAll(100)))
}

func TestRetry_takes_the_next_turn_of_its_key(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addShares(append(repeat(50, taskShare{key: "a"}), repeat(50, taskShare{key: "b"})...)...)
	first := r.pollNow(1)
	b := first[0].Body
	require.Equal(t, "a", b.FairKey)
	r.release(first[0])
	r.rest()
	next := r.work(4)
	keys := keysOf(next)
	require.Equal(t, 2, keys["a"])
	require.Equal(t, 2, keys["b"])
	again := slices.IndexFunc(next, func(x rows.Body) bool { return x.ID == b.ID })
	require.GreaterOrEqual(t, again, 0, "the released task was among the next")
}

func (r *rig) setLimits(f partition.Fairness) {
	r.Queue.Settings.Fairness = f
	r.Do(partition.Configure{Settings: r.Queue.Settings})
	r.rest()
}

// rate works for some seconds and returns how many tasks went out in each.
func (r *rig) rate(seconds int) (counts []map[string]int) {
	for range seconds {
		n := map[string]int{}
		for range 100 {
			r.pass(10 * time.Millisecond)
			for key, k := range keysOf(r.work(100)) {
				n[key] += k
			}
		}
		counts = append(counts, n)
	}
	return counts
}

func TestRateLimit_of_a_queue_binds_from_the_first_task_after_loading(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 20})
	r.setLimits(partition.Fairness{Limit: ptr(5.0)})
	r.addShares(repeat(400, taskShare{})...)
	r.Load() // in a world where the limit stands already
	require.Len(t, r.work(100), 1, "right after loading")
	total := 0
	for _, n := range r.rate(10) {
		require.LessOrEqual(t, n[""], 6)
		total += n[""]
	}
	require.InDelta(t, 50, total, 2)

	r.pass(time.Hour)
	require.Len(t, r.work(100), 5, "a burst is no more than a second")

	r.setLimits(partition.Fairness{Limit: ptr(0.0)})
	r.pass(time.Hour)
	require.Empty(t, r.work(1), "0 stops")
	r.setLimits(partition.Fairness{})
	require.Greater(t, len(r.work(100)), 10, "no limit")
}

func TestRateLimit_of_keys_is_divided_among_partitions_below_level_3(t *testing.T) {
	q := partitiontest.New(partitiontest.Options{Settings: rigSettings, Forwarding: partition.Forwarding{Off: true}, Seed: 1, Level: feature.Base})
	q.Rest()
	r := &rig{Runner: q.At(0), t: t}
	r.setLimits(partition.Fairness{KeyLimit: ptr(40.0)})
	r.Do(partition.SetShare{Share: 0.25})
	r.addShares(repeat(400, taskShare{})...)
	r.rate(1)
	for _, n := range r.rate(5) {
		require.InDelta(t, 10, n[""], 1)
	}
}

func TestRateLimit_of_keys_lets_the_others_pass(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 40})
	r.setLimits(partition.Fairness{KeyLimit: ptr(10.0), Keys: map[string]partition.KeySetting{"slow": {Limit: ptr(1.0)}, "free": {Limit: ptr(1e6)}, "stopped": {Limit: ptr(0.0)}}})
	r.addShares(repeat(500, taskShare{key: "slow"})...)
	r.addShares(repeat(500, taskShare{key: "stopped"})...)
	r.addShares(repeat(500, taskShare{key: "a"})...)
	r.addShares(repeat(500, taskShare{key: "heavy", weight: 2})...)
	r.addShares(repeat(500, taskShare{key: "free"})...)
	r.rate(2)
	for _, n := range r.rate(10) {
		require.InDelta(t, 1, n["slow"], 1)
		require.InDelta(t, 10, n["a"], 1)
		require.InDelta(t, 20, n["heavy"], 1)
		require.Zero(t, n["stopped"])
	}
	require.Zero(t, r.FreshOf("free"), "it was not kept waiting")
	// What was only in the store comes back when the limit goes, in order.
	r.setLimits(partition.Fairness{})
	last := map[string]uint32{}
	n := 0
	for _, b := range r.workAll(50) {
		require.Greater(t, number(b), last[b.FairKey])
		last[b.FairKey] = number(b)
		n++
	}
	require.Zero(t, r.Observe().Counts.Ready)
	require.Greater(t, n, 900)
}

func TestRateLimit_of_many_keys_does_not_starve_one_behind_them(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 64})
	r.setLimits(partition.Fairness{KeyLimit: ptr(0.1), Keys: map[string]partition.KeySetting{"free": {Limit: ptr(1000.0)}}})
	for i := range 10 {
		r.addShares(repeat(100, taskShare{key: fmt.Sprint(i)})...)
	}
	r.addShares(repeat(2000, taskShare{key: "free"})...)
	r.rate(1)
	free := 0
	for _, n := range r.rate(2) {
		free += n["free"]
	}
	require.Greater(t, free, 900)
}

func TestRateLimit_tokens_are_not_spent_on_tasks_that_are_dropped(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.setLimits(partition.Fairness{Limit: ptr(1.0)})
	tasks := make([]rows.Body, 50)
	for i := range 49 {
		tasks[i].ExpiresAt = r.Wall() + 1
	}
	r.add(tasks...)
	r.pass(time.Second)
	require.Len(t, r.work(10), 1)
}

func TestRateLimit_describe_says_that_tasks_wait_for_it(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.setLimits(partition.Fairness{Limit: ptr(1.0)})
	r.addShares(repeat(10, taskShare{priority: 2})...)
	r.work(10)
	d := &partition.Describe{}
	r.call(d)
	require.True(t, partitiontest.Answered(d))
	require.True(t, d.Limited)
	require.EqualValues(t, 9, d.Priorities[2].Ready)
	require.NotZero(t, d.Priorities[2].Oldest)
	require.NotZero(t, d.Priorities[2].Rates[partition.StatDispatched])
	require.Zero(t, d.Priorities[3])
}
