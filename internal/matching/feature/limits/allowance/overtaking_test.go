package allowance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLedger_aPartitionThatMissesItsTurnHoldsNobodyUp(t *testing.T) {
	l := NewLedger(0, 1, &State{}, nil)
	l.SetOvertaking(true)
	ask := func(at time.Duration, partition int32) Answer {
		a, _ := l.Ask(int64(at), partition, Ask{Report: Report{UID: 1}, Rate: 1, Want: 1, Polls: true})
		return a
	}
	first := ask(0, 1).Wait
	ask(0, 2)
	last := ask(0, 3).Wait
	require.Less(t, last, LoanTime, "what it has borrowed for its keys is still valid then")
	require.Zero(t, ask(first, 3).Granted, "the others have their turns first")
	require.EqualValues(t, 1, ask(last, 3).Granted)
}
