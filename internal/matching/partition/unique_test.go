package partition_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// setUnique gives a task of a script its unique value, and its name as the payload.
func (a arguments) setUnique(b *rows.Body, name string, now int64) {
	if value := a.value["unique"]; value != "" {
		b.Constraints, b.Payload = &rows.Constraints{Key: b.Constraints.GetKey(), Unique: value}, []byte(name)
	}
	if ttl := a.duration(a.value["ttl"]); ttl > 0 {
		b.ExpiresAt = now + int64(ttl)
	}
}

func (a arguments) rule() *unique.Rule {
	modes := map[string]unique.Mode{"replace": unique.Replace, "debounce": unique.Debounce, "run-again": unique.RunAgain}
	return &unique.Rule{
		Mode: modes[a.value["mode"]], UntilStarted: a.value["until"] == "started", Window: a.duration(a.value["window"]),
		Quiet: a.duration(a.value["quiet"]), MaxDelay: a.duration(a.value["at-most"]),
	}
}

func withValue(value any) rows.Body {
	return rows.Body{Constraints: &rows.Constraints{Unique: fmt.Sprint(value)}}
}

// uniqueFindings checks all rows of a partition, and fixes them.
func uniqueFindings(t *testing.T, r *partitiontest.Runner) (problems []string) {
	store := r.Queue.Store
	page, err := rows.Check{UID: r.UID, Rows: 1 << 20, FreeSeq: 1 << 40}.Read(store)
	require.NoError(t, err)
	meta, _, _ := store.Get(rows.SpaceMeta, []byte(r.ID.Key()))
	_, counts := page.Next.Census.Correct(r.ID.Key(), meta, r.Wall())
	for _, f := range append(page.Findings, counts...) {
		problems = append(problems, f.Problem)
	}
	for _, c := range page.Changes {
		if c.Value == nil {
			require.NoError(t, store.Delete(c.Space, c.Key))
		} else {
			require.NoError(t, store.Put(c.Space, c.Key, c.Value))
		}
	}
	return problems
}

func TestUnique_closedWindowsAndMergedIDsLeaveNoRows(t *testing.T) {
	r := newRig(t, partition.Limits{})
	const values = 2100 // more than one round sweeps
	var tasks []rows.Body
	for i := range values + 10 {
		tasks = append(tasks, withValue(i%values))
	}
	r.AddBy(&unique.Rule{Window: time.Minute}, nil, tasks...)
	r.rest()
	r.call(partitiontest.Settle(r.pollNow(2 * values)...))
	store := r.Queue.Store
	require.EqualValues(t, values, store.Count(rows.SpaceClaims, r.UID))
	r.Crash(0)
	require.Equal(t, r.Wall()+int64(time.Minute+time.Second), r.DueAt(), "it is loaded for the sweep")
	r.pass(time.Minute + time.Second)
	require.Zero(t, store.Count(rows.SpaceClaims, r.UID)+store.Count(rows.SpaceClaimExpiries, r.UID))
	require.Empty(t, uniqueFindings(t, r.Runner), "their bytes no longer count")
	r.pass(11 * time.Minute)
	require.Zero(t, store.Count(rows.SpaceIDs, r.UID))
}

func TestUnique_anExpiredTaskDoesNotCountBeforeItIsSwept(t *testing.T) {
	for _, rule := range []unique.Rule{{}, {Window: time.Hour}, {Mode: unique.Replace}} {
		r := newRig(t, partition.Limits{})
		begin := r.Queue.Begin
		r.Queue.Begin = func(w *partitiontest.Work) {
			if fmt.Sprintf("%T", w.What) != "partition.readExpired" {
				begin(w)
			}
		}
		first := withValue("v")
		first.ExpiresAt = r.Wall() + int64(time.Second)
		r.AddBy(&rule, nil, first)
		r.pass(time.Second)
		require.EqualValues(t, 1, r.Queue.Store.Count(rows.SpaceBacklog, r.UID))
		a := r.AddBy(&rule, nil, withValue("v"))
		r.rest()
		require.True(t, a.Items[0].Added(), "%+v", rule)
	}
}

func TestUnique_aBarrierDoesNotOvertakeAnAdd(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.Add(nil, withValue("v"))
	var stored int64
	r.Call(&partition.Barrier{}, func() { stored = r.Queue.Store.Count(rows.SpaceBacklog, r.UID) })
	r.rest()
	require.EqualValues(t, 1, stored)
}

func TestUnique_aRepairRebuildsTheIndex(t *testing.T) {
	r := newRig(t, partition.Limits{})
	again := &unique.Rule{Mode: unique.RunAgain}
	r.add(withValue("v"))
	running := r.pollNow(1)[0]
	held := r.AddBy(again, nil, withValue("v"))
	r.rest()
	// The completion is stored, but the index and the claim expiry that would release the successor are lost.
	r.Call(partitiontest.Settle(running), nil)
	r.Crash(1)
	require.NoError(t, r.Queue.Store.DeleteRange(rows.SpaceClaims, nil, rows.UIDEnd(r.UID)))
	require.NoError(t, r.Queue.Store.DeleteRange(rows.SpaceClaimExpiries, nil, rows.UIDEnd(r.UID)))
	require.Len(t, uniqueFindings(t, r.Runner), 3)
	require.Empty(t, uniqueFindings(t, r.Runner))
	r.Crash(0)
	require.Equal(t, partition.Merged, r.add(withValue("v")).Items[0].Result)
	require.Equal(t, held.Items[0].ID, r.pollNow(1)[0].ID)
}

// TestPartition_uniqueValuesUnderRacesAndCrashes has producers race for a few values of each mode, while reads and writes
// take random times and little fits into memory.
func TestPartition_uniqueValuesUnderRacesAndCrashes(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	for seed := range uint64(*simSeeds / 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { raceForValues(t, seed) })
	}
}

func raceForValues(t *testing.T, seed uint64) {
	rules := []unique.Rule{
		{}, {Mode: unique.RunAgain}, {Mode: unique.Replace}, {Mode: unique.Debounce, Quiet: 20 * time.Millisecond, MaxDelay: 60 * time.Millisecond},
		{UntilStarted: true}, {Window: 50 * time.Millisecond}, // only the tasks of these two may overlap
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	upTo := func(ms int) time.Duration { return time.Duration(rng.IntN(ms*1000)) * time.Microsecond }
	settings := partition.Settings{LeaseTime: time.Second, MaxAttempts: 100, Retry: rows.RetryPolicy{Initial: time.Millisecond, Max: time.Millisecond, Multiplier: 1}}
	if settings.Ordered = seed%3 == 1; seed%3 == 2 {
		settings.KeyLimits.Default = ptr(int32(2))
	}
	q := partitiontest.New(partitiontest.Options{Seed: seed, Settings: settings,
		Limits: partition.Limits{WindowTasks: 4, TimerWindow: 4, RecentIDs: 32, BatchBytes: 1 << (4 * rng.IntN(5))}})
	q.Begin = func(w *partitiontest.Work) {
		q.Clock.After(upTo(4), func() {
			if w.Kind == partitiontest.Read {
				w.Look()
				q.Clock.After(upTo(12), w.End)
			} else {
				w.End()
			}
		})
	}
	r := q.At(0)

	type acknowledged struct {
		seq     uint64
		payload string
	}
	want, got, open := map[routing.TaskID]acknowledged{}, map[routing.TaskID]string{}, 0
	var add func(rule int, tasks []rows.Body)
	add = func(rule int, tasks []rows.Body) {
		r.AddBy(&rules[rule], func(a *partition.Add) {
			if a.Err != nil {
				add(rule, tasks)
				return
			}
			open--
			for _, task := range tasks {
				// The rows of the ids show the order in which the adds took effect.
				row, _, _ := rows.GetID(q.Store, r.UID, task.ID)
				f, ok, _ := rows.FindTask(q.Store, r.UID, task.ID)
				require.True(t, ok)
				if row.Seq > want[f.ID].seq && (f.ID == task.ID || rules[rule].Mode != unique.KeepFirst) {
					want[f.ID] = acknowledged{row.Seq, string(task.Payload)}
				}
			}
		}, tasks...)
	}
	last := map[rows.UniqueName]routing.TaskID{}
	work := func(tasks []partitiontest.Task) {
		for _, task := range tasks {
			got[task.ID] = string(task.Body.Payload)
			name := task.Body.Constraints.UniqueName()
			if before, ok := last[name]; ok && before != task.ID && name.Value < "4" {
				f, _, _ := rows.FindTask(q.Store, r.UID, before)
				require.True(t, f.Gone, "two tasks of %v overlap", name)
			}
			last[name] = task.ID
			end := partitiontest.Settle(task)
			if rng.IntN(4) == 0 {
				end.Kind = partition.SettleFail
			}
			q.Clock.After(upTo(30), func() { r.Call(end, nil) })
		}
	}
	for step := range 200 {
		rule := rng.IntN(len(rules))
		tasks := make([]rows.Body, 1+rng.IntN(3))
		for i := range tasks {
			tasks[i] = withValue(fmt.Sprint(rule, rng.IntN(2)))
			tasks[i].ID, tasks[i].Payload = q.NewID(), fmt.Append(nil, step, i, strings.Repeat("x", rng.IntN(9)))
			tasks[i].Constraints.Key = []string{"", "k"}[rng.IntN(2)]
		}
		open++
		add(rule, tasks)
		if rng.IntN(2) == 0 {
			r.Poll(2, 5*time.Millisecond, work)
		}
		if q.Pass(upTo(8)); rng.IntN(100) == 0 {
			r.Crash(rng.IntN(r.Writes() + 1))
			require.Empty(t, uniqueFindings(t, r))
		}
	}
	for open > 0 || q.Store.Count(rows.SpaceClaims, r.UID) > 0 {
		require.Less(t, q.Clock.Now, time.Minute, "the queue never becomes empty")
		r.Poll(10, 100*time.Millisecond, work)
		q.Pass(100 * time.Millisecond)
	}
	for id := range got {
		require.Contains(t, want, id)
	}
	for id, add := range want {
		if f, _, _ := rows.FindTask(q.Store, r.UID, id); f.Ended == rows.EndingSuperseded {
			require.Greater(t, want[f.Heir].seq, add.seq, "only newer content supersedes")
		} else {
			require.Equal(t, add.payload, got[id])
		}
	}
	require.Empty(t, uniqueFindings(t, r))
}
