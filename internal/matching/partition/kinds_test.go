package partition_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

var (
	oldKinds = []string{"old"}
	newKinds = []string{"new"}
)

const smallWindow = 16

// picky is a queue with small windows that counts its work.
type picky struct {
	*partitiontest.Queue
	t               *testing.T
	reads, messages int
}

func newPicky(t *testing.T, settings partition.Settings, numbers ...int32) *picky {
	s := &picky{t: t}
	s.Queue = partitiontest.New(partitiontest.Options{Partitions: numbers, Settings: settings, Seed: 1, Limits: partition.Limits{WindowTasks: smallWindow, TimerWindow: 8}})
	s.Begin = func(w *partitiontest.Work) {
		switch w.Kind {
		case partitiontest.Read:
			s.reads++
		case partitiontest.Message:
			s.messages++
		}
		s.Clock.After(0, w.End)
	}
	s.Rest()
	return s
}

func (s *picky) add(at int32, n int, task rows.Body) {
	s.At(at).Add(nil, slices.Repeat([]rows.Body{task}, n)...)
	s.Rest()
}

// take returns what a poll that does not wait gets at the root.
func (s *picky) take(kinds []string, n int) []partitiontest.Task {
	p := s.At(0).PollKinds(kinds, n, 0, nil)
	s.Rest()
	require.True(s.t, partitiontest.Answered(p))
	return partitiontest.Tasks(p)
}

// drain completes all tasks of some kinds, and returns them.
func (s *picky) drain(kinds []string) (all []partitiontest.Task) {
	for tasks := s.take(kinds, 5); len(tasks) > 0; tasks = s.take(kinds, 5) {
		for _, task := range tasks {
			require.Contains(s.t, kinds, task.Body.Kind)
			s.Complete(task)
		}
		all = append(all, tasks...)
		inMemory, _, _ := s.At(0).InMemory()
		require.LessOrEqual(s.t, inMemory, 2*smallWindow)
	}
	return all
}

func TestOnlyKinds_tasksThatNobodyTakesBlockNoOthersAndAreReadOnce(t *testing.T) {
	for name, delay := range map[string]time.Duration{"fresh": 0, "due": time.Second} {
		t.Run(name, func(t *testing.T) {
			s := newPicky(t, rigSettings, 0)
			add := func(n int, kind string) {
				task := rows.Body{Kind: kind}
				if delay > 0 {
					task.RunAt = s.Now() + int64(delay)
				}
				s.add(0, n, task)
				s.Pass(delay)
			}
			add(1000, "new")
			add(40, "old")
			require.Len(t, s.drain(oldKinds), 40)

			// The tasks at the head are not read again. A new owner has to read them once more.
			s.At(0).Crash(0)
			require.Empty(t, s.drain(oldKinds))
			s.reads = 0
			for range 10 {
				p := s.At(0).PollKinds(oldKinds, 1, time.Minute, nil)
				add(1, "new")
				add(1, "old")
				require.Len(t, partitiontest.Tasks(p), 1)
				s.Complete(partitiontest.Tasks(p)[0])
			}
			require.LessOrEqual(t, s.reads, 60)
			s.reads = 0
			s.At(0).PollKinds(oldKinds, 1, 20*time.Second, nil)
			s.Pass(20 * time.Second)
			require.LessOrEqual(t, s.reads, 2)

			d := &partition.Describe{}
			s.At(0).Call(d, nil)
			s.Rest()
			require.Equal(t, partition.StateCounts{Ready: 1010}, d.Counts)
			all := s.drain(newKinds)
			require.Len(t, all, 1010)
			for i, task := range all {
				require.EqualValues(t, 1, task.Attempt)
				require.True(t, i == 0 || all[i-1].Seq < task.Seq, "they keep their order")
			}
		})
	}
}

func TestOnlyKinds_aRetryGetsPastDueTasksThatNobodyTakes(t *testing.T) {
	s := newPicky(t, rigSettings, 0)
	s.add(0, 1, rows.Body{Kind: "old"})
	first := s.take(oldKinds, 1)[0]
	s.add(0, 100, rows.Body{Kind: "new", RunAt: s.Now() + 1})
	s.Pass(time.Millisecond)
	p := s.At(0).PollKinds(oldKinds, 1, time.Minute, nil)
	failure := partitiontest.Settle(first)
	failure.Kind = partition.SettleFail
	s.At(0).Call(failure, nil)
	s.Pass(2 * time.Second)
	require.Len(t, partitiontest.Tasks(p), 1)
	require.EqualValues(t, 2, partitiontest.Tasks(p)[0].Attempt)
}

func TestOnlyKinds_keepsPrioritiesAndFairnessAmongTheTasksThatAPollTakes(t *testing.T) {
	s := newPicky(t, rigSettings, 0)
	s.add(0, 3, rows.Body{Kind: "new", Priority: 1})
	s.add(0, 1, rows.Body{Kind: "old", Priority: 5, FairKey: "z"})
	for _, key := range []string{"a", "b"} {
		s.add(0, 1, rows.Body{Kind: "new", FairKey: key})
		s.add(0, 2, rows.Body{Kind: "old", FairKey: key})
	}
	keys := ""
	for _, task := range s.drain(oldKinds) {
		keys += task.Body.FairKey
	}
	require.Equal(t, "ababz", keys)
}

func TestOnlyKinds_keepsTheRateLimitOfAKey(t *testing.T) {
	settings := rigSettings
	settings.Fairness.Keys = map[string]partition.KeySetting{"a": {Limit: ptr(1.0)}}
	s := newPicky(t, settings, 0)
	s.add(0, 100, rows.Body{Kind: "new", FairKey: "a"})
	s.add(0, 10, rows.Body{Kind: "old", FairKey: "a"})
	s.Pass(time.Second)
	for range 10 {
		require.Len(t, s.drain(oldKinds), 1)
		s.Pass(time.Second + time.Millisecond)
	}
}

func TestOnlyKinds_aGroupWaitsForTheWorkerOfItsHead(t *testing.T) {
	settings := rigSettings
	settings.Ordered = true
	s := newPicky(t, settings, 0)
	for _, kind := range []string{"old", "new", "old"} {
		s.add(0, 1, rows.Body{Kind: kind, Constraints: &rows.Constraints{Key: "k"}})
	}
	run := &partition.Poll{Max: 3, MaxPerKey: 3, NoWait: true, Selection: ready.Selection{Kinds: oldKinds, OnlyKinds: true}}
	s.At(0).CallPoll(run, nil)
	s.Rest()
	require.Len(t, partitiontest.Tasks(run), 1)
	s.Complete(partitiontest.Tasks(run)[0])
	require.Empty(t, s.drain(oldKinds))
	require.Len(t, s.drain(newKinds), 1)
	require.Len(t, s.drain(oldKinds), 1)
}

func TestOnlyKinds_aTaskThatIsReplacedGoesToAWorkerOfItsNewKind(t *testing.T) {
	for _, ahead := range []int{0, 100} {
		s := newPicky(t, rigSettings, 0)
		s.add(0, ahead, rows.Body{Kind: "new"})
		for _, kind := range []string{"new", "old"} {
			require.Empty(t, s.drain(oldKinds))
			s.At(0).AddBy(&unique.Rule{Mode: unique.Replace}, nil, rows.Body{Kind: kind, Constraints: &rows.Constraints{Unique: "u"}})
			s.Rest()
		}
		require.Len(t, s.drain(oldKinds), 1)
	}
}

func TestOnlyKinds_servesMoreListsThanHaveFilters(t *testing.T) {
	s := newPicky(t, rigSettings, 0)
	s.add(0, 2*smallWindow, rows.Body{Kind: "new"})
	for i := range 270 {
		kind := fmt.Sprint(i)
		s.add(0, 1, rows.Body{Kind: kind})
		require.Len(t, s.drain([]string{kind}), 1)
	}
	require.Len(t, s.drain(newKinds), 2*smallWindow)
}

func TestOnlyKinds_tasksAndPollsMeetAnywhereInATreeWithoutSpinning(t *testing.T) {
	numbers := []int32{0, 1, 2, 21} // 21 is a child of 1
	for _, polled := range numbers {
		for _, added := range numbers {
			s := newPicky(t, treeSettings, numbers...)
			// Every partition has tasks that nobody takes, and a poll that takes none of those to come.
			for _, n := range numbers {
				s.add(n, 2*smallWindow, rows.Body{Kind: "unknown"})
				s.At(n).PollKinds(oldKinds, 1, time.Minute, nil)
			}
			for range 2 {
				p := s.At(polled).PollKinds(newKinds, 1, time.Minute, nil)
				s.Pass(2 * time.Second)
				s.reads, s.messages = 0, 0
				s.Pass(10 * time.Second)
				require.Zero(t, s.reads+s.messages, "a poll at %d", polled)

				s.add(added, 1, rows.Body{Kind: "new"})
				s.Pass(10 * time.Millisecond)
				require.Len(t, partitiontest.Tasks(p), 1, "a poll at %d and a task at %d", polled, added)
				s.Complete(partitiontest.Tasks(p)[0])
			}
		}
	}
}

func TestOnlyKinds_pollsThatTakeNothingClaimNoSlots(t *testing.T) {
	settings := treeSettings
	settings.Concurrency = ptr(int32(1))
	s := newPicky(t, settings, 0)
	s.add(0, 1, rows.Body{Kind: "new"})
	for kind, polled := range []int{0, 1} {
		s.At(0).PollKinds([][]string{oldKinds, newKinds}[kind], 1, time.Minute, nil)
		collect := &partition.CollectSlots{}
		s.At(0).Call(collect, nil)
		require.Equal(t, polled, collect.Report.Polled)
	}
}

func TestOnlyKinds_costsNoAllocationPerTaskWhileNoneIsRefused(t *testing.T) {
	const polls, each = 10, 100
	perPoll := func(kinds []string) float64 {
		q := partitiontest.New(partitiontest.Options{Partitions: []int32{0}, Settings: rigSettings, Seed: 1})
		q.Begin = func(w *partitiontest.Work) { q.Clock.After(0, w.End) }
		q.At(0).Add(nil, slices.Repeat([]rows.Body{{Kind: "new"}}, (polls+1)*each)...)
		q.Rest()
		return testing.AllocsPerRun(polls, func() {
			p := q.At(0).PollKinds(kinds, each, 0, nil)
			q.Rest()
			require.Len(t, partitiontest.Tasks(p), each)
		})
	}
	require.InDelta(t, perPoll(nil), perPoll([]string{"old", "new"}), each/2)
}
