package partition_test

import (
	"fmt"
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

func TestRateLimit_of_a_key_holds_over_all_partitions_whatever_fails(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	holdsWhateverFails(t, func(rate float64) partition.Fairness { return partition.Fairness{KeyLimit: &rate} })
}

// keyed is a queue of four partitions whose fairness keys have a limit.
type keyed struct {
	*partitiontest.Queue
	taken     map[string]int
	questions int
}

func newKeyed(level feature.Level, limit float64) *keyed {
	k := &keyed{taken: map[string]int{}}
	k.Queue = partitiontest.New(partitiontest.Options{
		Partitions: []int32{0, 1, 2, 3}, Seed: 1, Level: level,
		Settings: partition.Settings{LeaseTime: time.Hour, MaxAttempts: 1, Fairness: partition.Fairness{KeyLimit: &limit}},
		Begin: func(w *partitiontest.Work) {
			if _, ok := w.What.(partition.BorrowTokens); ok {
				k.questions++
			}
			k.Clock.After(time.Millisecond, w.End)
		},
	})
	for _, r := range k.All() {
		r.Do(partition.SetShare{Share: 0.25})
	}
	return k
}

func (k *keyed) add(at int32, n int, key string, weight float32) {
	k.At(at).Add(nil, slices.Repeat([]rows.Body{{FairKey: key, Weight: weight}}, n)...)
}

// work is a worker that polls one partition, and takes some time for each task.
func (k *keyed) work(at int32, each time.Duration) {
	k.At(at).Poll(1, time.Minute, func(tasks []partitiontest.Task) {
		for _, task := range tasks {
			k.taken[task.Body.FairKey]++
			k.Complete(task)
		}
		k.Clock.After(each, func() { k.work(at, each) })
	})
}

func TestRateLimit_of_a_key_does_not_depend_on_where_its_tasks_and_polls_are(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	for _, pollsAt := range []int32{0, 1, 3} {
		k := newKeyed(feature.Newest, 5)
		k.add(1, 1000, "alone", 1)
		k.add(2, 1000, "heavy", 2)
		for _, r := range k.All() {
			k.add(r.ID.Number, 1000, "everywhere", 1)
		}
		for range 4 {
			k.work(pollsAt, time.Millisecond)
		}
		k.Pass(40 * time.Second)
		for key, want := range map[string]int{"alone": 200, "everywhere": 200, "heavy": 400} {
			require.LessOrEqual(t, k.taken[key], want+1, "%s, polled at %d", key, pollsAt)
			require.GreaterOrEqual(t, k.taken[key], want*95/100, "%s, polled at %d", key, pollsAt)
		}
	}
}

func TestRateLimit_of_a_key_is_shared_only_from_level_3_on(t *testing.T) {
	k := newKeyed(feature.Base, 8)
	k.add(1, 1000, "a", 1)
	k.work(1, time.Millisecond)
	k.Pass(10 * time.Second)
	require.InDelta(t, 20, k.taken["a"], 2)
	require.Zero(t, k.questions, "the root may be of an earlier release")
	for _, r := range k.All() {
		r.UseLevel(feature.Newest)
		r.Turn()
	}
	k.Pass(10 * time.Second)
	require.InDelta(t, 20+80, k.taken["a"], 9)
}

func TestRateLimit_of_keys_keeps_their_turns_when_there_are_more_keys_than_loans(t *testing.T) {
	const keys = 600
	k := newKeyed(feature.Newest, 100)
	for i := range keys {
		k.add(1, 5, fmt.Sprint(i), 1)
	}
	k.work(1, 20*time.Millisecond)
	k.Pass(30 * time.Second)
	require.Equal(t, keys, len(k.taken), "every key has had a turn")
	for key, n := range k.taken {
		require.LessOrEqual(t, n, 4, key)
	}
}

func TestRateLimit_of_keys_costs_little_while_no_worker_comes(t *testing.T) {
	k := newKeyed(feature.Newest, 0.001)
	for i := range 600 {
		k.add(1, 1, fmt.Sprint(i), 1)
	}
	k.Pass(time.Minute)
	require.Less(t, k.questions, 70)
	// What was borrowed meanwhile has not been lost.
	k.work(2, time.Millisecond)
	k.Pass(time.Minute)
	require.Equal(t, 600, len(k.taken))
}
