package partition_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
)

// TestTimers_aTaskThatIsReleasedDuringAReadIsNotForgotten: the read still returns the task's old row, which is passed
// over. Its new row must not be taken for the same one.
func TestTimers_aTaskThatIsReleasedDuringAReadIsNotForgotten(t *testing.T) {
	r := newRig(t, partition.Limits{TimerWindow: 4})
	const n = 12
	for range n {
		r.addAt(0)
		r.pass(time.Second)
	}
	g := r.pollNow(n)
	require.Len(t, g, n)
	last := g[n-1]
	// A fails and is ready again at once; no poll takes it.
	require.True(t, r.fail(last, func(e *partition.Settle) { e.Items[0].HasDelay = true }))
	ready, _, _ := r.InMemory()
	require.Equal(t, 1, ready)
	// The others are released to earlier places: the horizon goes back. The read that returns the row of A is held.
	var held *partitiontest.Work
	begin := r.Queue.Begin
	r.Queue.Begin = func(w *partitiontest.Work) {
		if w.Kind != partitiontest.Read || held != nil {
			begin(w)
			return
		}
		r.Queue.Clock.After(0, func() {
			if partition.TimersRead(w.Look(), last.Seq) {
				held = w
			} else {
				w.End()
			}
		})
	}
	e := partitiontest.Settle(g[:n-1]...)
	e.Kind = partition.SettleRelease
	r.call(e)
	require.NotNil(t, held, "no read returned it")

	var again *partitiontest.Task
	p := r.Poll(100, time.Minute, nil)
	r.Queue.Rest()
	for _, x := range partitiontest.Tasks(p) {
		if x.Seq == last.Seq {
			again = &x
		}
	}
	require.NotNil(t, again, "it was ready")
	require.True(t, r.release(*again))
	held.End()
	r.rest()
	found := false
	r.pass(time.Hour)
	for range 20 {
		for _, x := range r.pollNow(100) {
			found = found || x.Seq == last.Seq
			r.complete(x)
		}
	}
	require.True(t, found, "it is handed out without a reload; counts are %+v", r.Observe().Counts)
}

// TestFailure_leavesNothingToWakeFor: a lease that ends while a write hangs would keep the runner turning, and the
// virtual time would stand still.
func TestFailure_leavesNothingToWakeFor(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.addAt(0)
	g := r.pollNow(1)
	require.Len(t, g, 1)
	var writes []*partitiontest.Work
	r.Queue.Begin = func(w *partitiontest.Work) { writes = append(writes, w) }
	for range 2 {
		e := partitiontest.Settle(g[0])
		e.Kind = partition.SettleExtend
		r.Call(e, nil)
	}
	require.Len(t, writes, 2)
	writes[0].Fail(errors.New("lost")) // and the second hangs
	r.Queue.Pass(10 * time.Minute)
	require.False(t, r.Ended)
	r.Advance(r.Now(), r.Wall())
	var w partition.Work
	r.Ready(&w)
	require.False(t, w.Idle)
	require.Greater(t, w.Wake, r.Now(), "the runner spins")
}

// TestCancelWorker_endsAPollThatIsAtAChild: it was sent there for an offer, and is in no line here.
func TestCancelWorker_endsAPollThatIsAtAChild(t *testing.T) {
	s := newTree(t, 0, 1)
	s.offer(0, 1)
	poll := s.ask(0, time.Minute)
	require.Equal(t, 1, s.At(0).Observe().Away)
	w := &partition.CancelWorker{Identity: poll.Identity}
	s.At(0).Call(w, nil)
	require.Equal(t, 1, w.N)
	s.deliverAll()
	require.True(t, partitiontest.Answered(poll))
	require.Zero(t, s.At(0).Observe().Polls, "the poll waits again although its worker's polls were ended")
}
