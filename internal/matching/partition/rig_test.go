package partition_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// rig is one partition that a test drives by hand; each step comes to rest.
type rig struct {
	*partitiontest.Runner
	t     *testing.T
	added uint32 // tasks with a share
}

// rigSettings are those of the queue of a rig.
var rigSettings = partition.Settings{
	LeaseTime: 10 * time.Second, MaxAttempts: 3,
	Retry: rows.RetryPolicy{Initial: time.Second, Max: 20 * time.Second, Multiplier: 2, Jitter: 0.25},
}

func newRig(t *testing.T, limits partition.Limits) *rig {
	q := partitiontest.New(partitiontest.Options{Settings: rigSettings, Limits: limits, Forwarding: partition.Forwarding{Off: true}, Seed: 1})
	q.Rest()
	return &rig{Runner: q.At(0), t: t}
}

// rest lets the partition follow up on everything.
func (r *rig) rest() {
	r.Turn()
	r.Queue.Rest()
}

func (r *rig) pass(d time.Duration) {
	r.Queue.Pass(d)
	r.rest()
}

func (r *rig) add(tasks ...rows.Body) *partition.Add {
	a := r.Add(nil, tasks...)
	r.Queue.Rest()
	require.True(r.t, partitiontest.Answered(a))
	require.NoError(r.t, a.Err)
	return a
}

// addAt adds a task that is to run at a time of the wall clock; 0 for now.
func (r *rig) addAt(runAt int64) routing.TaskID { return r.add(rows.Body{RunAt: runAt}).Items[0].ID }

// pollNow leases up to n tasks of those that are there.
func (r *rig) pollNow(n int) []partitiontest.Task {
	p := r.Poll(n, 0, nil)
	r.Queue.Rest()
	require.True(r.t, partitiontest.Answered(p), "a poll that does not wait is answered at rest")
	return partitiontest.Tasks(p)
}

// call hands a request over and comes to rest.
func (r *rig) call(req partition.AnyRequest) {
	r.Call(req, nil)
	r.Queue.Rest()
}

// complete completes a task, and fail fails an attempt; they say whether the lease was still valid.
func (r *rig) complete(t partitiontest.Task) bool {
	e := partitiontest.Settle(t)
	r.call(e)
	return !e.Items[0].Lost
}

func (r *rig) fail(t partitiontest.Task, change ...func(*partition.Settle)) bool {
	e := partitiontest.Settle(t)
	e.Kind = partition.SettleFail
	for _, do := range change {
		do(e)
	}
	r.call(e)
	return !e.Items[0].Lost
}

func (r *rig) release(t partitiontest.Task) bool {
	return r.fail(t, func(e *partition.Settle) { e.Kind = partition.SettleRelease })
}

func notRetryable(e *partition.Settle) { e.Items[0].NotRetryable = true }

// redriveAll makes dead tasks ready again, and says how many.
func (r *rig) redriveAll() int {
	v := &partition.Redrive{}
	r.Find(func(view rows.View, look uint64) partition.AnyRequest {
		v.Look = look
		dead := r.Select(rows.Sources{Dead: true}, 100)
		for _, d := range dead {
			v.Tasks = append(v.Tasks, d.StoredTask)
		}
		return v
	}, nil)
	r.Queue.Rest()
	return v.Redriven
}

func ptr[T any](v T) *T { return &v }
