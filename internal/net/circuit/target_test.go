package circuit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTarget_aRaisedThresholdHidesAnOutageOnlyForItsPatience(t *testing.T) {
	const patience = 10 * time.Second
	target := NewTarget(false, patience)
	var now time.Duration
	call := func(o Outcome) {
		now += time.Second
		task := Candidate{ID: now.String()}
		target.Done(now, Permit{Epoch: target.Epoch(), Start: now}, task, o, false)
	}
	failuresUntilEjection := func() (n int) {
		for ; target.Healthy(); n++ {
			call(HandlerError)
		}
		return n
	}

	require.Equal(t, thresholds[HandlerError].initial, failuresUntilEjection())
	call(Succeeded)
	require.Greater(t, target.threshold(HandlerError), 11)
	require.Equal(t, 11, failuresUntilEjection(), "the first failure, and one for each second of patience")
}
