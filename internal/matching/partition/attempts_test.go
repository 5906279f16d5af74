package partition_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// attemptsOfDead counts the rows that the histories of the dead tasks must have.
func attemptsOfDead(r *partitiontest.Runner) (n int64) {
	dead := r.Select(rows.Sources{Dead: true}, math.MaxInt)
	for _, d := range dead {
		n += int64(min(d.Attempt, rows.KeptAttempts))
	}
	return n
}

// failWith fails an attempt, and makes the task ready again at once.
func failWith(text string) func(*partition.Settle) {
	return func(e *partition.Settle) { e.Items[0].ErrorText, e.Items[0].HasDelay = text, true }
}

func (r *rig) attempts(id routing.TaskID) []rows.Attempt {
	f, _, err := rows.FindTask(r.Queue.Store, r.UID, id)
	require.NoError(r.t, err)
	all, err := rows.Attempts(r.Queue.Store, r.UID, &f.StoredTask)
	require.NoError(r.t, err)
	return all
}

func TestAttempts_theLastTenAreKept(t *testing.T) {
	r := newRig(t, partition.Limits{})
	id := r.add(rows.Body{MaxAttempts: -1}).Items[0].ID
	for n := 1; n <= 23; n++ {
		require.True(t, r.release(r.pollNow(1)[0]), "a release is no attempt")
		task := r.pollNow(1)[0]
		r.pass(time.Second)
		require.True(t, r.fail(task, failWith(fmt.Sprint("error ", n))))
		all := r.attempts(id)
		require.Len(t, all, min(n, rows.KeptAttempts))
		for i, a := range all {
			require.EqualValues(t, n-len(all)+1+i, a.Number)
			require.Equal(t, fmt.Sprint("error ", a.Number), a.Error)
			require.EqualValues(t, time.Second, a.EndedAt-a.StartedAt)
		}
	}
	require.Empty(t, uniqueFindings(t, r.Runner))
}

func TestAttempts_theStartSurvivesExtensionsAndAChangeOfOwner(t *testing.T) {
	r := newRig(t, partition.Limits{})
	id := r.addAt(0)
	start, task := r.Wall(), r.pollNow(1)[0]
	r.pass(8 * time.Second)
	require.True(t, r.fail(task, func(e *partition.Settle) { e.Kind = partition.SettleExtend }))
	r.Load()
	r.pass(time.Minute)
	all := r.attempts(id)
	require.Len(t, all, 1)
	require.Equal(t, start, all[0].StartedAt)
	require.True(t, all[0].Expired)
}

func TestAttempts_longErrorsKeepBothEnds(t *testing.T) {
	short := api.CutError("first"+strings.Repeat("é", 2000)+"last", rows.MaxAttemptError)
	require.LessOrEqual(t, len(short), rows.MaxAttemptError)
	require.Regexp(t, `^firsté+ \[…\] é+last$`, short)
}

func TestAttempts_goWithTheirTask(t *testing.T) {
	found := func(r *rig, id routing.TaskID, do func(look uint64, tasks []rows.StoredTask) partition.AnyRequest) {
		r.Find(func(v rows.View, look uint64) partition.AnyRequest {
			f, _, err := rows.FindTask(v, r.UID, id)
			require.NoError(t, err)
			return do(look, []rows.StoredTask{f.StoredTask})
		}, nil)
	}
	cancel := func(r *rig, id routing.TaskID) {
		found(r, id, func(look uint64, tasks []rows.StoredTask) partition.AnyRequest {
			return &partition.Remove{Look: look, Tasks: tasks}
		})
	}
	for name, end := range map[string]func(*rig, routing.TaskID){
		"completed":        func(r *rig, _ routing.TaskID) { r.complete(r.pollNow(1)[0]) },
		"cancelled":        cancel,
		"cancelled leased": func(r *rig, id routing.TaskID) { r.pollNow(1); cancel(r, id) },
		"redriven":         func(r *rig, _ routing.TaskID) { r.fail(r.pollNow(1)[0], notRetryable); r.redriveAll() },
		"moved": func(r *rig, id routing.TaskID) {
			found(r, id, func(look uint64, tasks []rows.StoredTask) partition.AnyRequest {
				return &partition.Move{Look: look, Tasks: tasks, Specs: [][]byte{{1}}, Queue: "other"}
			})
		},
		"purged": func(r *rig, _ routing.TaskID) {
			r.Find(func(v rows.View, look uint64) partition.AnyRequest {
				tasks := rows.Stored(r.Select(rows.Sources{Scheduled: true}, 10))
				return &partition.Remove{Look: look, Tasks: tasks, Purge: true}
			}, nil)
		},
	} {
		for _, failures := range []int{1, 9, 10, 12} {
			r := newRig(t, partition.Limits{})
			id := r.add(rows.Body{MaxAttempts: -1}).Items[0].ID
			for range failures {
				r.fail(r.pollNow(1)[0], failWith(""))
			}
			require.NotZero(t, r.Queue.Store.Count(rows.SpaceAttempts, r.UID))
			end(r, id)
			r.rest()
			require.Zero(t, r.Queue.Store.Count(rows.SpaceAttempts, r.UID), "%s after %d failures", name, failures)
		}
	}
}

func TestLease_knowsItsKindWithoutACopyOfItsOwn(t *testing.T) {
	r := newRig(t, partition.Limits{})
	body := rows.Body{Kind: strings.Repeat("kind", 20)}
	r.add(body)
	task := r.pollNow(1)[0]
	stored := body.Append(nil)
	require.Zero(t, testing.AllocsPerRun(100, func() { partition.InternKind(stored) }))
	require.Equal(t, body.Kind, r.LeasedKind(task.Seq))
}
