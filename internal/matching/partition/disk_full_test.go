package partition_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// fullRig has n tasks like body on a full disk.
func fullRig(t *testing.T, n int, body rows.Body) *rig {
	r := newRig(t, partition.Limits{})
	r.UseLevel(feature.Newest)
	for range n {
		r.add(body)
	}
	r.DiskFull = true
	r.rest()
	return r
}

// resultWaits completes a task with a result of some size.
func (r *rig) resultWaits(task partitiontest.Task, size int) bool {
	e := partitiontest.Settle(task)
	e.Items[0].Value = &rows.Value{Bytes: make([]byte, size)}
	r.call(e)
	require.False(r.t, e.Items[0].Lost)
	return e.Items[0].Waits
}

func TestFullDisk_aResultWaitsOnlyIfItAddsData(t *testing.T) {
	r := fullRig(t, 2, rows.Body{Payload: make([]byte, 5000)})
	require.True(t, r.resultWaits(r.pollNow(1)[0], 10_000))
	require.False(t, r.resultWaits(r.pollNow(1)[0], 5000))
}

func TestFullDisk_aWaitingResultOutlastsItsLeaseItsTimeoutAndARestart(t *testing.T) {
	timeout := rows.Extensions("").WithOptions(rows.Options{Timeout: int64(time.Second)})
	r := fullRig(t, 1, rows.Body{MaxAttempts: 1, Extensions: timeout})
	task := r.pollNow(1)[0]
	require.True(t, r.resultWaits(task, 10_000))
	r.pass(time.Hour)
	require.True(t, r.resultWaits(task, 10_000))
	r.DiskFull = false
	r.Load()
	r.pass(5 * time.Second)
	require.False(t, r.resultWaits(task, 10_000))
}

func TestFullDisk_handsOutNoMoreWhileManyResultsWait(t *testing.T) {
	r := fullRig(t, 17, rows.Body{})
	for range 16 {
		require.True(t, r.resultWaits(r.pollNow(1)[0], 10_000))
	}
	poll := r.Poll(1, time.Minute, nil)
	r.pass(30 * time.Second)
	require.False(t, partitiontest.Answered(poll))
	r.DiskFull = false
	r.Queue.Pass(2 * time.Second)
	require.Len(t, partitiontest.Tasks(poll), 1)
}

func TestFullDisk_anAbandonedResultCostsNoAttemptUnlessThereIsOnlyOne(t *testing.T) {
	for attempts, returns := range map[int32]int{1: 0, 2: 1} {
		r := fullRig(t, 0, rows.Body{})
		id := r.add(rows.Body{MaxAttempts: attempts}).Items[0].ID
		require.True(t, r.resultWaits(r.pollNow(1)[0], 10_000))
		r.DiskFull = false
		r.pass(time.Minute)
		require.Len(t, r.attempts(id), 1-returns)
		require.Len(t, r.pollNow(1), returns)
	}
}

func TestFullDisk_aFailingBacklogSlowsDownUntilItsTasksSucceed(t *testing.T) {
	const tasks = 1000
	r := fullRig(t, tasks, rows.Body{MaxAttempts: -1, Payload: make([]byte, 1000)})
	failAll := func() (n int) {
		for got := r.pollNow(1); len(got) > 0 && n < tasks; got = r.pollNow(1) {
			require.True(t, r.fail(got[0], func(e *partition.Settle) { e.Items[0].ErrorText = strings.Repeat("e", 4000) }))
			n++
		}
		return n
	}
	require.InDelta(t, 160, failAll(), 20, "256 KiB of moved bodies and shortened errors")
	trials := 0
	for range 600 {
		r.pass(time.Second)
		trials += failAll()
	}
	require.InDelta(t, 9, trials, 1)

	r.pass(10 * time.Minute)
	for range tasks {
		got := r.pollNow(1)
		require.Len(t, got, 1)
		require.True(t, r.complete(got[0]))
	}
}

func TestFullDisk_aTaskThatCannotBeKeptShortensTheHistory(t *testing.T) {
	for name, result := range map[string]*rows.Value{"without a result": nil, "with a result": {Bytes: []byte("done")}} {
		for _, keep := range []time.Duration{0, time.Hour} {
			r := newRig(t, partition.Limits{KeepCompleted: keep})
			r.UseLevel(feature.Newest)
			r.add(rows.Body{})
			r.DiskFull = true
			r.rest()
			e := partitiontest.Settle(r.pollNow(1)[0])
			e.Items[0].Value = result
			r.call(e)
			trimmed := r.meta().Trimmed
			if keep == 0 {
				require.Nil(t, trimmed, name)
				continue
			}
			require.NotNil(t, trimmed, name)
			require.Equal(t, rows.TrimmedForSpace, trimmed.Cause, name)
			require.InDelta(t, r.Queue.Now(), trimmed.EndedAt, float64(time.Second), name)
			require.InDelta(t, keep, trimmed.Until-trimmed.EndedAt, float64(time.Second), name)
		}
	}
}
