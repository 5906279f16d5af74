package partitiontest

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// tallyAfter is what the store tells of the root when its owner has been gone for d. delayed includes retrying tasks,
// and age is that of the oldest ready one.
func (q *Queue) tallyAfter(t *testing.T, d time.Duration) (ready, delayed, leased, dead int64, age time.Duration) {
	t.Helper()
	m, err := q.Store.Meta(q.At(0).ID)
	require.NoError(t, err)
	wall := q.At(0).Wall() + int64(d)
	got, err := rows.TallyTasks(q.Store, &m, wall)
	require.NoError(t, err)
	if got.Oldest != 0 {
		age = time.Duration(wall - got.Oldest)
	}
	return got.Ready, got.Delayed + got.Retrying, got.Leased, got.Dead, age
}

func TestTally_without_an_owner_time_goes_on(t *testing.T) {
	type counts struct {
		ready, delayed, leased, dead int64
		age                          time.Duration
	}
	run := func(name string, prepare func(q *Queue, r *Runner), want map[time.Duration]counts) {
		t.Run(name, func(t *testing.T) {
			q := New(Options{})
			prepare(q, q.At(0))
			q.Rest()
			for after, want := range want {
				var got counts
				got.ready, got.delayed, got.leased, got.dead, got.age = q.tallyAfter(t, after)
				require.Equal(t, want, got, "after %v", after)
			}
		})
	}
	run("nothing", func(*Queue, *Runner) {}, map[time.Duration]counts{0: {}, time.Hour: {}})
	run("ready tasks grow older", func(q *Queue, r *Runner) {
		r.Add(nil, rows.Body{Priority: 5})
		q.Pass(time.Minute)
		r.Add(nil, rows.Body{Priority: 1}, rows.Body{})
	}, map[time.Duration]counts{0: {ready: 3, age: time.Minute}, time.Hour: {ready: 3, age: time.Hour + time.Minute}})
	run("a delay ends", func(q *Queue, r *Runner) {
		r.Add(nil, rows.Body{RunAt: r.Wall() + int64(time.Minute)}, rows.Body{RunAt: r.Wall() + int64(time.Hour)})
	}, map[time.Duration]counts{0: {delayed: 2}, 3 * time.Minute: {ready: 1, delayed: 1, age: 2 * time.Minute}, 2 * time.Hour: {ready: 2, age: 2*time.Hour - time.Minute}})
	run("only an owner ends a lease", func(q *Queue, r *Runner) {
		r.Add(nil, rows.Body{}, rows.Body{LeaseTime: int64(time.Hour)}, rows.Body{})
		r.Poll(2, 0, nil)
	}, map[time.Duration]counts{
		0:                                     {ready: 1, leased: 2},
		partition.DefaultSettings().LeaseTime: {ready: 1, leased: 2, age: partition.DefaultSettings().LeaseTime},
		30 * time.Minute:                      {ready: 1, leased: 2, age: 30 * time.Minute},
		2 * time.Hour:                         {ready: 1, leased: 2, age: 2 * time.Hour},
	})
	run("the pause before a retry ends", func(q *Queue, r *Runner) {
		r.Add(nil, rows.Body{})
		r.Poll(1, 0, func(tasks []Task) {
			e := Settle(tasks...)
			e.Kind, e.Items[0].HasDelay, e.Items[0].RetryDelay = partition.SettleFail, true, time.Minute
			r.Call(e, nil)
		})
	}, map[time.Duration]counts{0: {delayed: 1}, time.Hour: {ready: 1, age: 59 * time.Minute}})
	run("dead tasks stay dead", func(q *Queue, r *Runner) {
		r.Add(nil, rows.Body{})
		r.Poll(1, 0, func(tasks []Task) {
			e := Settle(tasks...)
			e.Kind, e.Items[0].NotRetryable = partition.SettleFail, true
			r.Call(e, nil)
		})
	}, map[time.Duration]counts{0: {dead: 1}, time.Hour: {dead: 1}})
	run("what has outlived its time to live does not count", func(q *Queue, r *Runner) {
		end := r.Wall() + int64(time.Minute)
		r.Add(nil, rows.Body{ExpiresAt: end}, rows.Body{}, rows.Body{ExpiresAt: end}, rows.Body{RunAt: end - 1, ExpiresAt: end})
	}, map[time.Duration]counts{0: {ready: 3, delayed: 1}, time.Hour: {ready: 1, age: time.Hour}})
	run("nor do thousands of them", func(q *Queue, r *Runner) {
		tasks := make([]rows.Body, 3000)
		for i := range tasks {
			tasks[i].ExpiresAt = r.Wall() + int64(time.Minute)
		}
		r.Add(nil, tasks...)
	}, map[time.Duration]counts{0: {ready: 3000}, time.Hour: {}})
}

// What an owner says of its tasks and what the store tells of them agree at any time, whatever has happened.
func TestTally_agrees_with_the_owner(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	settings := partition.DefaultSettings()
	settings.MaxAttempts = 2
	q := New(Options{Settings: settings})
	r := q.At(0)
	var held []Task
	var seen partition.StateCounts
	expired := false
	for step := range 500 {
		switch rng.IntN(6) {
		case 0, 1:
			b := rows.Body{Priority: uint8(1 + rng.IntN(5)), FairKey: []string{"", "a", "b"}[rng.IntN(3)]}
			if rng.IntN(3) == 0 {
				b.RunAt = r.Wall() + rng.Int64N(int64(time.Minute))
			}
			r.Add(nil, b)
		case 2:
			r.Poll(1+rng.IntN(3), 0, func(tasks []Task) { held = append(held, tasks...) })
		case 3:
			if len(held) > 0 {
				e := Settle(held[0])
				held = held[1:]
				if rng.IntN(2) == 0 {
					e.Kind, e.Items[0].ErrorText = partition.SettleFail, "no"
				}
				r.Call(e, nil)
			}
		case 4:
			q.Pass(time.Duration(rng.Int64N(int64(10 * time.Second))))
		case 5:
			if rng.IntN(20) == 0 {
				r.Crash(0)
			}
		}
		q.Rest()
		d := &partition.Describe{}
		r.Call(d, nil)
		q.Rest()
		require.NoError(t, d.Err)
		ready, delayed, leased, dead, age := q.tallyAfter(t, 0)
		d.Counts.Delayed, d.Counts.Retrying = d.Counts.Delayed+d.Counts.Retrying, 0
		require.Equal(t, d.Counts, partition.StateCounts{Ready: ready, Delayed: delayed, Leased: leased, Dead: dead}, "step %d", step)
		var want time.Duration
		if d.Oldest != 0 {
			want = time.Duration(d.Now - d.Oldest)
		}
		require.InDelta(t, want, age, float64(time.Second), "step %d: %+v", step, d.Counts)
		seen = partition.StateCounts{Ready: max(seen.Ready, ready), Delayed: max(seen.Delayed, delayed), Leased: max(seen.Leased, leased), Dead: max(seen.Dead, dead)}
		expired = expired || r.Observe().Events[partition.StatLeaseExpired] > 0
	}
	require.True(t, expired && min(seen.Ready, seen.Delayed, seen.Leased, seen.Dead) > 2, "the run had too little of something: %+v", seen)
}
