package partition_test

import (
	"fmt"
	"math"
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

// limited is a queue with a limit, whose partitions all have tasks and polls. Messages are lost, writes arrive and nobody
// hears of it, and partitions crash.
type limited struct {
	*partitiontest.Queue
	rng    *rand.Rand
	starts []int64 // when tasks were leased
	taken  map[int32]int
}

func runLimited(seed uint64, limits partition.Fairness, rate float64, rough bool, length time.Duration) *limited {
	l := &limited{rng: rand.New(rand.NewPCG(seed, 3)), taken: map[int32]int{}}
	settings := partition.Settings{LeaseTime: 24 * time.Hour, MaxAttempts: 3, Fairness: limits}
	l.Queue = partitiontest.New(partitiontest.Options{
		Partitions: []int32{0, 1, 2, 3, 21}, Settings: settings, Seed: seed, Level: feature.Newest,
		Begin: func(w *partitiontest.Work) {
			after := time.Duration(l.rng.IntN(4)) * time.Millisecond
			switch {
			case rough && w.Kind == partitiontest.Message && l.rng.IntN(20) == 0:
				l.Clock.After(after, func() { w.Fail(errLost) })
			case rough && w.Kind == partitiontest.Write && l.rng.IntN(300) == 0:
				l.Clock.After(after, func() { _ = w.Arrive(); w.Fail(errLost) })
			default:
				l.Clock.After(after, w.End)
			}
		},
	})
	for _, r := range l.All() {
		r.Add(nil, make([]rows.Body, min(int(2*rate*length.Seconds())+20, 3000))...)
	}
	l.Pass(time.Second)
	for range 3 * len(l.All()) {
		l.work()
	}
	for end := l.Clock.Now + length; l.Clock.Now < end; {
		l.Pass(length / 50)
		for _, r := range l.All() {
			if r.Ended {
				r.Load()
			}
		}
		if rough {
			r := l.All()[l.rng.IntN(len(l.All()))]
			r.Crash(l.rng.IntN(r.Writes() + 1))
		}
	}
	slices.Sort(l.starts)
	return l
}

// work is a worker that polls one partition after the other.
func (l *limited) work() {
	r := l.All()[l.rng.IntN(len(l.All()))]
	r.Poll(1+l.rng.IntN(3), 30*time.Second, func(tasks []partitiontest.Task) {
		for _, task := range tasks {
			l.starts = append(l.starts, task.Deadline-int64(24*time.Hour))
			l.taken[task.Partition]++
			l.Complete(task)
		}
		l.Clock.After(time.Millisecond, l.work)
	})
}

// burst is by how much the starts exceed the rate in any length of time.
func (l *limited) burst(rate float64) float64 {
	least, most := math.Inf(1), 0.0
	for i, at := range l.starts {
		over := float64(i) - rate*float64(at-l.starts[0])/1e9
		least = min(least, over)
		most = max(most, over-least+1)
	}
	return most
}

func TestRateLimit_of_a_queue_holds_over_all_partitions_whatever_fails(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	holdsWhateverFails(t, func(rate float64) partition.Fairness { return partition.Fairness{Limit: &rate} })
}

func holdsWhateverFails(t *testing.T, limits func(rate float64) partition.Fairness) {
	for _, c := range []struct {
		rate   float64
		length time.Duration
		seeds  uint64
	}{{0.001, 20 * time.Hour, 2}, {0.5, 5 * time.Minute, 6}, {30, 20 * time.Second, 4}} {
		for seed := range c.seeds {
			rough := seed%2 == 1
			t.Run(fmt.Sprintf("%v per second, seed %d", c.rate, seed), func(t *testing.T) {
				l := runLimited(seed, limits(c.rate), c.rate, rough, c.length)
				require.LessOrEqual(t, l.burst(c.rate), max(c.rate, 1)+0.01)
				expected := c.rate * c.length.Seconds()
				used := float64(len(l.starts))
				if rough && c.length < time.Minute { // Such short runs differ by a factor of two, so the mean counts.
					const runs = 30
					for more := range uint64(runs - 1) {
						used += float64(len(runLimited(100*seed+more, limits(c.rate), c.rate, rough, c.length).starts))
					}
					used /= runs
				}
				if rough { // what crashed with a partition is only slowly missed
					expected /= 2
				}
				require.Greater(t, used, expected*0.85, "the limit is used")
				// With fewer tasks, it is a matter of chance whether a leaf gets one.
				for _, r := range l.All()[:min(len(l.All()), int(c.rate*c.length.Seconds())/30)] {
					require.NotZero(t, l.taken[r.ID.Number], "partition %d of %v", r.ID.Number, l.taken)
				}
			})
		}
	}
}

func TestRateLimit_of_a_queue_grants_no_task_for_a_load(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.setLimits(partition.Fairness{Limit: ptr(0.001)})
	r.addShares(repeat(50, taskShare{})...)
	total := 0
	for range 100 {
		r.Load()
		total += len(r.work(10))
		r.pass(time.Minute)
	}
	require.Equal(t, 1+99*60/1000, total)
}

func TestRateLimit_whoever_has_no_poll_gets_one_with_its_allowance(t *testing.T) {
	s := newTree(t, 0, 1, 2)
	for n := range int32(3) {
		s.configure(n, func(q *partition.Settings) { q.Limit = ptr(1.0) })
	}
	id := s.put(2)
	s.deliverAll()
	p := s.ask(1, time.Minute)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
}

func TestRateLimit_tasks_that_wait_for_their_key_take_nothing_from_other_partitions(t *testing.T) {
	q := partitiontest.New(partitiontest.Options{Partitions: []int32{0, 1, 2}, Seed: 1, Settings: partition.Settings{
		LeaseTime: time.Hour, MaxAttempts: 1,
		Fairness: partition.Fairness{Limit: ptr(1.0), Keys: map[string]partition.KeySetting{"stopped": {Limit: ptr(0.0)}, "slow": {Limit: ptr(0.1)}}},
	}})
	tasks := func(key string) []rows.Body {
		all := make([]rows.Body, 200)
		for i := range all {
			all[i].FairKey = key
		}
		return all
	}
	q.At(0).Add(nil, tasks("stopped")...)
	q.At(1).Add(nil, tasks("slow")...)
	q.At(2).Add(nil, tasks("")...)
	got := map[int32]int{}
	var poll func(n int32)
	poll = func(n int32) {
		q.At(n).Poll(1, 30*time.Second, func(tasks []partitiontest.Task) {
			for _, t := range tasks {
				got[t.Partition]++
			}
			q.Clock.After(time.Millisecond, func() { poll(n) })
		})
	}
	for n := range int32(3) {
		poll(n)
		poll(n)
	}
	q.Pass(100 * time.Second)
	require.Zero(t, got[0])
	require.InDelta(t, 10, got[1], 2)
	require.InDelta(t, 90, got[2], 7)
}

func TestRateLimit_holds_from_the_moment_that_all_partitions_have_heard_of_it(t *testing.T) {
	for _, before := range []*float64{nil, ptr(100.0)} {
		for first := range int32(3) {
			s := newTree(t, 0, 1, 2)
			for n := range int32(3) {
				s.configure(n, func(q *partition.Settings) { q.Limit = before })
				for range 20 {
					s.put(n)
				}
			}
			s.deliverAll()
			s.Pass(2 * time.Second)
			s.deliverAll()
			for i := range int32(3) { // they hear of it one after the other, and ask each other meanwhile
				s.configure((first+i)%3, func(q *partition.Settings) { q.Limit = ptr(2.0) })
				s.deliverAll()
			}
			got := 0
			for range 5 {
				for n := range int32(3) {
					p := s.At(n).Poll(10, 0, nil)
					s.deliverAll()
					got += len(s.got(p))
				}
			}
			require.LessOrEqual(t, got, 2, "partition %d is the first", first)
		}
	}
}

func TestRateLimit_is_used_in_full_by_a_single_worker(t *testing.T) {
	for _, c := range []struct{ wait, busy time.Duration }{{2 * time.Second, 0}, {20 * time.Second, 0}, {2 * time.Second, 7 * time.Second}} {
		q := partitiontest.New(partitiontest.Options{Partitions: []int32{0, 1, 2, 3}, Seed: 1, Settings: partition.Settings{
			LeaseTime: time.Hour, MaxAttempts: 1, Fairness: partition.Fairness{Limit: ptr(0.2)},
		}})
		for _, r := range q.All() {
			r.Add(nil, make([]rows.Body, 50)...)
		}
		got, from := 0, map[int32]bool{}
		var poll func(n int32)
		poll = func(n int32) {
			q.At(n%4).Poll(1, c.wait, func(tasks []partitiontest.Task) {
				pause := 100 * time.Millisecond
				for _, task := range tasks {
					got, from[task.Partition], pause = got+1, true, c.busy
				}
				q.Clock.After(pause, func() { poll(n + 1) })
			})
		}
		poll(0)
		const length = 200 * time.Second
		q.Pass(length)
		require.InDelta(t, int(length/max(c.busy, 5*time.Second)), got, 1, "%+v", c)
		require.Len(t, from, 4, "%+v", c)
	}
}

func TestRateLimit_is_used_and_shared_beside_the_limit_of_a_key(t *testing.T) {
	for _, c := range []struct{ queue, key float64 }{{0.2, 1}, {0.2, 100}, {1, 1}, {1, 100}} {
		for _, wait := range []time.Duration{2 * time.Second, 3 * time.Second, 20 * time.Second} {
			q := partitiontest.New(partitiontest.Options{Partitions: []int32{0, 1, 2, 3}, Seed: 1, Settings: partition.Settings{
				LeaseTime: time.Hour, MaxAttempts: 1, Fairness: partition.Fairness{Limit: &c.queue, KeyLimit: &c.key},
			}})
			for _, r := range q.All() {
				r.Add(nil, make([]rows.Body, 250)...)
			}
			var from [4]float64
			var poll func(n int32)
			poll = func(n int32) {
				q.At(n%4).Poll(1, wait, func(tasks []partitiontest.Task) {
					pause := 100 * time.Millisecond
					for _, task := range tasks {
						from[task.Partition]++
						pause = 0
					}
					q.Clock.After(pause, func() { poll(n + 1) })
				})
			}
			poll(0)
			q.Pass(200 * time.Second)
			t.Log(c, wait, from)
			allowed := 200 * c.queue
			require.InEpsilon(t, allowed, from[0]+from[1]+from[2]+from[3], 0.15)
			require.Greater(t, min(from[0], from[1], from[2], from[3]), allowed/8)
		}
	}
}

func TestRateLimit_of_a_key_grants_no_task_for_a_load(t *testing.T) {
	for _, rate := range []float64{0.001, 2} {
		r := newRig(t, partition.Limits{})
		r.setLimits(partition.Fairness{KeyLimit: &rate})
		r.addShares(repeat(50, taskShare{key: "a"})...)
		total := 0
		for range 35 {
			r.Load()
			total += len(r.work(10))
			r.pass(time.Duration(0.1 / rate * 1e9))
		}
		require.Equal(t, 4, total)
		r.pass(time.Hour)
		m, err := r.Queue.Store.Meta(r.ID)
		require.NoError(t, err)
		stored, err := rows.Load(r.Queue.Store, m)
		require.NoError(t, err)
		require.Empty(t, stored.Limit.Keys, "a key that has a token again needs no row")
	}
}
