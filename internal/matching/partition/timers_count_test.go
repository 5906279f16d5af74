package partition_test

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// eachTimer calls fn with all rows of the timer index.
func eachTimer(t testing.TB, v rows.View, uid uint64, fn func(at int64, seq uint64, attempt int32)) {
	require.NoError(t, v.Scan(rows.SpaceTimers, binary.BigEndian.AppendUint64(nil, uid), rows.UIDEnd(uid), false, func(key, value []byte) bool {
		var s rows.Scheduled
		require.NoError(t, s.Decode(value))
		fn(int64(binary.BigEndian.Uint64(key[8:])), rows.LastSeq(key), s.Attempt)
		return true
	}))
}

// timerCountsOf counts the rows for the marks of a meta row.
func timerCountsOf(t testing.TB, v rows.View, m *rows.Meta) (want rows.TimerCounts) {
	for i, mark := range m.Timers.Marks {
		want.Marks[i] = rows.Mark{Time: mark.Time, Seq: mark.Seq}
	}
	eachTimer(t, v, m.UID, func(at int64, seq uint64, attempt int32) { want.Count(at, seq, attempt, 1) })
	return want
}

func (r *rig) meta() rows.Meta {
	m, err := r.Queue.Store.Meta(r.ID)
	require.NoError(r.t, err)
	return m
}

func (r *rig) described() partition.StateCounts {
	d := &partition.Describe{}
	r.call(d)
	require.True(r.t, partitiontest.Answered(d))
	require.NoError(r.t, d.Err)
	return d.Counts
}

// tallied counts by the rows alone, as if the owner had been gone for d.
func (r *rig) tallied(d time.Duration) (partition.StateCounts, rows.Tally) {
	m := r.meta()
	n, err := rows.TallyTasks(r.Queue.Store, &m, r.Wall()+int64(d))
	require.NoError(r.t, err)
	return partition.StateCounts{Ready: n.Ready, Delayed: n.Delayed, Retrying: n.Retrying, Leased: n.Leased, Dead: n.Dead, Held: n.Held}, n
}

func (r *rig) addDelayed(n int, d time.Duration) {
	for ; n > 0; n -= 1000 {
		tasks := make([]rows.Body, min(n, 1000))
		for i := range tasks {
			tasks[i].RunAt = r.Wall() + int64(d)
		}
		r.add(tasks...)
	}
}

func retryIn(d time.Duration) func(*partition.Settle) {
	return func(e *partition.Settle) { e.Items[0].HasDelay, e.Items[0].RetryDelay = true, d }
}

func TestCounts_are_those_of_the_rows_while_tasks_change_during_the_count(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	moved := 0
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		within := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
		r := newRig(t, partition.Limits{WindowTasks: 4, TimerWindow: 2, BatchBytes: 300, WritesInFlight: 3})
		q := r.Queue
		prompt := q.Begin
		// A read looks at the store at some time between its beginning and its end.
		slow := func(w *partitiontest.Work) {
			look := within(20 * time.Millisecond)
			if w.Kind == partitiontest.Read {
				q.Clock.After(look, func() { w.Look() })
			}
			q.Clock.After(look+within(50*time.Millisecond), w.End)
		}
		for range 15 {
			q.Begin = slow
			for range 60 {
				switch n := rng.IntN(200); {
				case n < 90:
					r.Add(nil, rows.Body{RunAt: r.Wall() + int64(within(time.Second>>rng.IntN(8)<<3))})
				case n < 130:
					r.Poll(1, 0, func(tasks []partitiontest.Task) {
						for _, task := range tasks {
							e := partitiontest.Settle(task)
							e.Kind = partition.SettleFail
							retryIn(within(time.Second >> rng.IntN(8) << 3))(e)
							q.Clock.After(0, func() { r.Call(e, nil) })
						}
					})
				case n < 199:
					r.Call(&partition.Describe{}, nil)
				default:
					r.Crash(rng.IntN(r.Writes() + 1))
				}
				q.Pass(within(20 * time.Millisecond))
				m := r.meta()
				require.Equal(t, timerCountsOf(t, q.Store, &m), m.Timers, "seed %d", seed)
			}
			q.Begin = prompt
			r.pass(100 * time.Millisecond)

			m := r.meta()
			want := partition.StateCounts{Ready: m.Counts.Fresh, Leased: m.Counts.Leased, Dead: m.Counts.Dead}
			now := [...]int64{r.Wall(), r.Now() + r.TimeAhead() + rows.OwnTime}
			eachTimer(t, q.Store, r.UID, func(at int64, _ uint64, attempt int32) {
				switch {
				case at <= now[rows.ClockOf(at)]:
					want.Ready++
				case attempt > 0:
					want.Retrying++
				default:
					want.Delayed++
				}
			})
			require.Equal(t, want, r.described(), "seed %d", seed)
			got, _ := r.tallied(0)
			require.Equal(t, want, got, "seed %d", seed)
			moved += int(min(m.Timers.Marks[0].Tasks, m.Timers.Marks[1].Retries, want.Retrying))
		}
	}
	require.Greater(t, moved, 20, "the runs had too few due and retrying tasks")
}

func TestCounts_any_number_of_tasks_can_come_due_at_once(t *testing.T) {
	const n = rows.TallyRows + 3000
	r := newRig(t, partition.Limits{})
	r.addDelayed(n, time.Minute)
	r.addDelayed(n, time.Hour)

	// Without an owner, the rows tell as long as either the due tasks or the others are few.
	got, tally := r.tallied(2 * time.Hour)
	require.Equal(t, partition.StateCounts{Ready: 2 * n}, got)
	require.False(t, tally.Overdue)
	_, tally = r.tallied(2 * time.Minute)
	require.True(t, tally.Overdue, "an estimate asks for an owner")

	// The owner counts them unasked, and nobody has to do so again.
	r.pass(2 * time.Minute)
	want := partition.StateCounts{Ready: n, Delayed: n}
	got, tally = r.tallied(0)
	require.Equal(t, want, got)
	require.False(t, tally.Overdue)
	require.Less(t, tally.Cost, 200)
	require.Equal(t, r.Wall()-int64(time.Minute), tally.Oldest)
	require.EqualValues(t, n, r.Observe().Counts.Ready)
	require.Equal(t, want, r.described())
	r.Crash(0)
	require.Equal(t, want, r.described())
}

func TestCounts_follow_a_wall_clock_that_is_set_back(t *testing.T) {
	r := newRig(t, partition.Limits{WindowTasks: 2, TimerWindow: 2})
	r.addDelayed(20, time.Second)
	r.pass(time.Minute)
	r.Jump = 24 * time.Hour
	r.addDelayed(1, time.Second)
	r.pass(time.Minute)
	require.Equal(t, partition.StateCounts{Ready: 21}, r.described())
	r.Jump = 0
	r.addDelayed(5, time.Hour)
	require.Equal(t, partition.StateCounts{Ready: 20, Delayed: 6}, r.described())
}

func TestCounts_of_retrying_tasks_are_made_for_a_row_of_an_older_version(t *testing.T) {
	r := newRig(t, partition.Limits{TimerWindow: 4})
	r.add(make([]rows.Body, 7)...)
	for _, task := range r.pollNow(7) {
		r.fail(task, retryIn(time.Hour))
	}
	r.addDelayed(3, time.Hour)
	m := r.meta()
	m.Timers, m.Tagged = rows.TimerCounts{Unknown: true}, false
	old := m.Append(nil)
	require.Less(t, old[0], byte(rows.MetaVersion))
	require.NoError(t, r.Queue.Store.Put(rows.SpaceMeta, []byte(r.ID.Key()), old))

	want := partition.StateCounts{Delayed: 3, Retrying: 7}
	got, _ := r.tallied(0)
	require.Equal(t, want, got)
	r.Crash(0)
	require.Equal(t, want, r.described())
	require.Equal(t, int64(7), r.meta().Timers.Retries)
}
