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
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestMemory_pollsWaitWhileManyLeasesAreBeingWritten(t *testing.T) {
	r := newRig(t, partition.Limits{WindowBytes: 4000, PollBytes: 1000})
	var polls []*partition.Poll
	for range 6 {
		polls = append(polls, r.Poll(1, time.Minute, nil))
		r.Add(nil, rows.Body{Payload: make([]byte, 1000)})
		r.Turn()
	}
	require.Same(t, polls[4], r.FirstPoll())
	r.rest()
	for _, p := range polls {
		require.Len(t, partitiontest.Tasks(p), 1)
	}
}

func TestMemory_returningTasksAreMovedAndReadAFewAtATime(t *testing.T) {
	const n = 20
	r := newRig(t, partition.Limits{WindowBytes: 4000, BatchBytes: 3000})
	r.add(slices.Repeat([]rows.Body{{Payload: make([]byte, 3000)}}, n)...)
	for range n {
		require.Len(t, r.pollNow(1), 1)
	}
	before := r.BatchesMade()
	r.pass(2 * rigSettings.LeaseTime)
	require.GreaterOrEqual(t, r.BatchesMade(), before+n)
	ready, _, _ := r.InMemory()
	require.Equal(t, 1, ready)
	require.Len(t, r.workAll(n), n)
}

func TestMemory_postponedBodiesCountTowardsTheirBatch(t *testing.T) {
	const n = 10
	// A body fills a batch only if it counts twice: as replaced, and as moved.
	r := newRig(t, partition.Limits{BatchBytes: 5000})
	tasks := make([]rows.Body, n)
	for i := range tasks {
		tasks[i] = withValue(i)
		tasks[i].Payload = make([]byte, 3000)
	}
	r.AddBy(&unique.Rule{}, nil, tasks...)
	r.rest()
	before := r.BatchesMade()
	r.AddBy(&unique.Rule{Mode: unique.Debounce, Quiet: time.Hour}, nil, tasks...)
	r.rest()
	require.GreaterOrEqual(t, r.BatchesMade(), before+n)
}

// drainLarge completes n tasks of 1000 bytes, of which only a few may be in memory at a time. It returns their order.
func (r *rig) drainLarge(n int) (seqs []uint64) {
	for range n {
		ready, _, _ := r.InMemory()
		require.LessOrEqual(r.t, ready, 5)
		got := r.pollNow(1)
		require.Len(r.t, got, 1)
		require.Len(r.t, got[0].Body.Payload, 1000)
		require.True(r.t, r.complete(got[0]))
		seqs = append(seqs, got[0].Seq)
	}
	require.Empty(r.t, r.pollNow(1))
	return seqs
}

func TestMemory_dueTasksOfUnknownSizeAreReadAFewAtATime(t *testing.T) {
	r := newRig(t, partition.Limits{WindowBytes: 4000})
	r.add(slices.Repeat([]rows.Body{{Payload: make([]byte, 1000), RunAt: r.Wall() + int64(time.Second)}}, 20)...)
	r.pass(2 * time.Second)
	require.IsIncreasing(t, r.drainLarge(20))
}

func TestMemory_tasksThatGrowByReplacementLeaveMemory(t *testing.T) {
	for _, delay := range []time.Duration{-time.Second, time.Second} {
		r := newRig(t, partition.Limits{WindowBytes: 4000})
		for _, size := range []int{0, 1000} {
			for i := range 7 {
				task := rows.Body{Constraints: &rows.Constraints{Key: "k", Unique: fmt.Sprint(i)}, Payload: make([]byte, size), RunAt: r.Wall() + int64(delay)}
				r.AddBy(&unique.Rule{Mode: unique.Replace}, nil, task)
			}
			r.pass(2 * time.Second)
		}
		r.drainLarge(7)
		require.Empty(t, uniqueFindings(t, r.Runner))
	}
}

func TestMemory_pollsWaitWhileManyRunsAreBeingRead(t *testing.T) {
	r := newRig(t, partition.Limits{WindowBytes: 4000, PollBytes: 4000})
	r.Queue.Settings.Ordered = true
	r.Load()
	r.rest()
	var reads []*partitiontest.Work
	begin := r.Queue.Begin
	r.Queue.Begin = func(w *partitiontest.Work) {
		if w.Kind == partitiontest.Read {
			reads = append(reads, w)
		} else {
			begin(w)
		}
	}
	var polls []*partition.Poll
	for i := range 6 {
		head := ofKey(fmt.Sprint(i))
		head.Payload = make([]byte, 1000)
		r.add(head, ofKey(fmt.Sprint(i)))
		polls = append(polls, &partition.Poll{Max: 2, MaxPerKey: 2})
		polls[i].Until = r.Now() + int64(time.Minute)
		r.CallPoll(polls[i], nil)
		r.rest()
	}
	require.Same(t, polls[4], r.FirstPoll())
	r.Queue.Begin = begin
	for _, w := range reads {
		w.End()
	}
	r.rest()
	for _, p := range polls {
		require.NotEmpty(t, partitiontest.Tasks(p))
	}
}
