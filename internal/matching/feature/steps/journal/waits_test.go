package journal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestSignal_thatCameFirstEndsALaterWaitAtOnce(t *testing.T) {
	r := newRig(t)
	require.False(t, r.signal("reject", "1").GetReceived())
	r.signal("approve", "2")
	step := r.record(receive("approve", "reject"))
	require.Equal(t, "reject", step.GetSignal())
	require.Equal(t, "1", string(step.GetValue().GetPayload()))
	require.Zero(t, *r.last.WaitUntil)
}

func TestSignal_beforeTheReleaseKeepsTheTaskFromBeingSuspended(t *testing.T) {
	r := newRig(t)
	r.record(receive("approve"))
	require.True(t, r.signal("approve", "1").GetReceived())
	require.Zero(t, *r.last.WaitUntil)
	require.False(t, r.last.Resume)
}

func TestSignal_resumesOnlyATaskThatWaitsForIt(t *testing.T) {
	r := newRig(t)
	r.record(receive("approve"))
	r.suspend()
	r.signal("other", "1")
	require.False(t, r.last.Resume)
	r.signal("approve", "1")
	require.True(t, r.last.Resume)
}

func TestSignal_isLateFromTheDeadlineOn(t *testing.T) {
	r := newRig(t)
	r.record(receive("approve"))
	r.suspend()
	r.site.Time += timeout
	require.True(t, r.signal("approve", "1").GetLate())
	require.True(t, r.last.Resume)
	r.attempt(1)
	require.Empty(t, r.record(receive("approve")).GetSignal())
}

func TestSignal_isInTimeIfTheTaskWasRescheduled(t *testing.T) {
	r := newRig(t)
	r.record(receive("approve"))
	r.suspend()
	r.task.Held.At += timeout
	r.site.Time += timeout
	require.True(t, r.signal("approve", "1").GetReceived())
}

func TestSignal_canBeRepeatedButNotChanged(t *testing.T) {
	r := newRig(t)
	r.signal("approve", `{"by":"Ann"}`)
	_, err := r.trySignal("approve", `{"by":"Bob"}`)
	require.Equal(t, reason.SignalExists, reason.Of(err))
	r.task.Gone = true
	require.True(t, r.signal("approve", `{ "by": "Ann" }`).GetAlreadySent())
	require.Nil(t, r.signal("other", "1"))
}

func TestWait_keepsItsDeadlineWhenItIsRecordedAgain(t *testing.T) {
	r := newRig(t)
	deadline := r.site.Time + timeout
	r.record(receive("approve"))
	r.site.Time = deadline - 1
	r.attempt(2)
	require.Equal(t, waiting, r.record(receive("approve")).GetState())
	require.Equal(t, deadline, *r.last.WaitUntil)
}
