package partition_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func (a arguments) keyLimits() (l keygate.Limits) {
	if n := int32(a.number("per-key", -1)); a.value["only"] != "" {
		l.Overrides = map[string]int32{a.value["only"]: n}
	} else if n >= 0 {
		l.Default = &n
	}
	return l
}

func ofKey(key string) rows.Body { return rows.Body{Constraints: &rows.Constraints{Key: key}} }

func TestKeys_aPollThatDoesNotWait_getsTheSuccessorOfACompletedTask(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.Queue.Settings.KeyLimits.Default = ptr[int32](1)
	r.Load()
	r.add(ofKey("a"), ofKey("a"), ofKey("a"))
	r.Queue.Complete(r.pollNow(9)[0])
	next := r.pollNow(9)
	require.Len(t, next, 1)

	r.Queue.Complete(next[0])
	d := &partition.Describe{}
	r.call(d)
	require.Equal(t, partition.StateCounts{Ready: 1}, d.Counts)
}

func TestKeys_beyondTheirNumber_areRefusedUntilOneHasEnded(t *testing.T) {
	r := newRig(t, partition.Limits{Keys: 2})
	r.add(ofKey("a"), ofKey("b"))
	require.ErrorIs(t, r.Add(nil, ofKey("c")).Err, partition.ErrTooManyKeys)
	r.add(ofKey("b"), rows.Body{})
	r.complete(r.pollNow(1)[0])
	r.add(ofKey("c"))
}

// TestPartition_keysKeepLimitAndOrder does everything to tasks with keys at random, while reads and writes take their
// time and the partition crashes.
func TestPartition_keysKeepLimitAndOrder(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for seed := range uint64(max(*simSeeds, 30)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newKeySim(t, seed)
			for i := range 600 {
				s.step()
				s.Queue.Pass(s.upTo(2 * time.Millisecond))
				if i%100 == 99 {
					s.checkRows()
				}
			}
			s.drain()
		})
	}
}

type keySim struct {
	*partitiontest.Runner
	t      *testing.T
	rng    *rand.Rand
	ids    []routing.TaskID
	leases []partitiontest.Task
	// redriven tasks may have been skipped, and are then no longer part of the order.
	redriven map[routing.TaskID]bool
}

func newKeySim(t *testing.T, seed uint64) *keySim {
	s := &keySim{t: t, rng: rand.New(rand.NewPCG(seed, 1)), redriven: map[routing.TaskID]bool{}}
	o := partitiontest.Options{Seed: seed, Settings: partition.Settings{
		LeaseTime: 100 * time.Millisecond, MaxAttempts: 3, Ordered: seed%2 == 1, SkipDead: seed%4 == 3,
		Retry: rows.RetryPolicy{Initial: 5 * time.Millisecond, Max: time.Second, Multiplier: 2},
	}}
	if seed%3 == 0 {
		o.Limits = partition.Limits{WindowTasks: 3, TimerWindow: 4, BatchBytes: 200, PollBytes: 700}
	}
	o.Begin = func(w *partitiontest.Work) {
		if w.Kind == partitiontest.Read && s.rng.IntN(2) == 0 {
			w.Look()
		}
		w.From.Queue.Clock.After(s.upTo(5*time.Millisecond), w.End)
	}
	s.Runner = partitiontest.New(o).At(0)
	s.configure()
	return s
}

func (s *keySim) upTo(d time.Duration) time.Duration { return time.Duration(s.rng.Int64N(int64(d))) }

// configure changes the limit of key 0. The other keys keep theirs, so that it can be checked at any time.
func (s *keySim) configure() {
	s.Queue.Settings.KeyLimits = keygate.Limits{Default: ptr[int32](3), Overrides: map[string]int32{"0": []int32{0, 1, 2, 99}[s.rng.IntN(4)], "1": 1}}
	s.Do(partition.Configure{Settings: s.Queue.Settings})
}

func (s *keySim) step() {
	switch n := s.rng.IntN(100); {
	case n < 20:
		b := ofKey(fmt.Sprint(s.rng.IntN(4)))
		b.Priority, b.FairKey = uint8(2+s.rng.IntN(2)), fmt.Sprint(s.rng.IntN(3))
		if at := s.Wall() + int64(s.upTo(40*time.Millisecond)); n < 3 {
			b.RunAt = at
		} else if n < 6 {
			b.ExpiresAt = at
		}
		if n > 12 {
			// The size shows in the counts if an old body comes back.
			b.Constraints.Unique, b.Payload = "value", make([]byte, s.rng.IntN(50)*rows.SeparateBytes/25)
		}
		rule := &unique.Rule{Mode: []unique.Mode{unique.Replace, unique.Debounce, unique.RunAgain}[n%3], Quiet: 5 * time.Millisecond}
		s.ids = append(s.ids, s.AddBy(rule, nil, b).Items[0].ID)
	case n < 45:
		s.poll()
	case n < 88 && len(s.leases) > 0:
		i := s.rng.IntN(len(s.leases))
		e := partitiontest.Settle(s.leases[i])
		s.leases = slices.Delete(s.leases, i, i+1)
		if n < 55 {
			e.Kind, e.Items[0].NotRetryable = partition.SettleFail, n < 48
		} else if n < 61 {
			e.Kind = partition.SettleRelease
		} else if n < 62 {
			return // the worker has crashed
		}
		s.Call(e, nil)
	case n < 88:
	case n < 92 && len(s.ids) > 0:
		s.Find(func(_ rows.View, look uint64) partition.AnyRequest {
			if f, ok := s.find(s.ids[s.rng.IntN(len(s.ids))]); ok {
				return &partition.Remove{Look: look, Tasks: []rows.StoredTask{f.StoredTask}}
			}
			return nil
		}, nil)
	case n < 95:
		s.redrive()
	case n < 99:
		s.configure()
	case s.rng.IntN(3) == 0:
		s.Crash(s.rng.IntN(s.Writes() + 1))
	}
}

func (s *keySim) find(id routing.TaskID) (rows.Found, bool) {
	f, ok, err := rows.FindTask(s.Queue.Store, s.UID, id)
	if err != nil {
		s.t.Fatal(err)
	}
	return f, ok && !f.Gone && f.ID == id
}

func (s *keySim) redrive() {
	s.Find(func(v rows.View, look uint64) partition.AnyRequest {
		dead := s.Select(rows.Sources{Dead: true}, 100)
		r := &partition.Redrive{Look: look}
		for _, d := range dead {
			r.Tasks, s.redriven[d.ID] = append(r.Tasks, d.StoredTask), true
		}
		return r
	}, nil)
}

// poll judges what it gets by the rows at the moment of its answer.
func (s *keySim) poll() {
	p := &partition.Poll{Max: 1 + s.rng.IntN(5), MaxPerKey: s.rng.Int32N(5), NoWait: true}
	s.CallPoll(p, func(got []partitiontest.Task) {
		require.LessOrEqual(s.t, len(got), p.Max)
		s.leases = append(s.leases, got...)
		for i := range got {
			s.judge(got, i)
		}
	})
}

func (s *keySim) judge(got []partitiontest.Task, i int) {
	key, q, leased := got[i].Body.Constraints.Key, &s.Queue.Settings, 0
	if _, ok := s.find(got[i].ID); !ok {
		return // cancelled already
	}
	for _, id := range s.ids {
		f, ok := s.find(id)
		if !ok || f.Constraints.Key != key {
			continue
		}
		at := slices.IndexFunc(got, func(t partitiontest.Task) bool { return t.ID == id })
		if f.State == rows.StoredLeased {
			leased++
			require.False(s.t, q.Ordered && at < 0, "two polls have tasks of group %s", key)
		}
		skipped := q.SkipDead && (f.State == rows.StoredDead || s.redriven[id])
		if q.Ordered && f.Seq < got[i].Seq && !skipped {
			require.True(s.t, at >= 0 && at < i, "task %d has overtaken %d", got[i].Seq, f.Seq)
		}
	}
	if key != "0" {
		require.LessOrEqual(s.t, leased, q.KeyLimits.Of(key))
	}
}

func (s *keySim) checkRows() {
	page, err := rows.Check{UID: s.UID, Rows: 1 << 20}.Read(s.Queue.Store)
	m, bad := s.Queue.Store.Meta(s.ID)
	require.NoError(s.t, cmp.Or(err, bad))
	keys := rows.KeyCensus{}
	keys.Add(page.Keys)
	ofKeys, _ := keys.Correct(s.UID)
	_, ofMeta := page.Next.Census.Correct("", m.Append(nil), 0)
	for _, f := range slices.Concat(page.Findings, ofKeys, ofMeta) {
		s.t.Fatal(f.Problem)
	}
}

// drain checks that no task is stuck, and that nothing is left of the keys.
func (s *keySim) drain() {
	// Any change of the settings wakes all keys, and would hide one that was forgotten.
	for s.Queue.Settings.KeyLimits.Of("0") == 0 {
		s.configure()
	}
	for i := 0; s.Observe().Counts != (partition.StateCounts{}); i++ {
		require.Less(s.t, i, 500, "stuck: %+v", s.Observe().Counts)
		s.Call(partitiontest.Settle(s.leases...), nil)
		s.leases = nil
		s.redrive()
		s.poll()
		s.Queue.Pass(50 * time.Millisecond)
	}
	s.Queue.Pass(time.Second)
	require.Zero(s.t, s.Waiting())
	if s.Queue.Store.Count(rows.SpaceStopping, s.UID) > 0 {
		s.Queue.Pass(time.Duration(partition.LeaseGrace)) // After a crash, a cancelled task keeps its key for that much longer.
	}
	require.Zero(s.t, s.Queue.Store.Count(rows.SpaceKeys, s.UID)+s.Queue.Store.Count(rows.SpaceLines, s.UID))
}
