package history

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckRuns_findsEachBrokenRule(t *testing.T) {
	good := []RunEvent{
		{Op: RunAdded}, {Op: StepRan, Name: "a", Value: "interrupted", At: 1}, {Op: StepRan, Name: "a", Value: "x", At: 2},
		{Op: StepReturned, Name: "a", Value: "x", At: 3}, {Op: SignalSent, Name: "s", Value: "1"}, {Op: SignalReceived, Name: "s", Value: "1"},
		{Op: ChildStarted, Name: "c", Value: "id"}, {Op: ChildRan, Name: "c", Value: "id"}, {Op: ChildRan, Name: "c", Value: "id"}, {Op: RunEnded},
	}
	require.Empty(t, CheckRuns(good))
	for event, want := range map[RunEvent]Kind{
		{Op: StepRan, Name: "a", Value: "y", At: 4}:                RanAgain,
		{Op: StepReturned, Name: "a", Value: "interrupted", At: 4}: RanAgain,
		{Op: StepReturned, Name: "b", Value: "x"}:                  Invented,
		{Op: SignalSent, Name: "s", Value: "2"}:                    LostSignal,
		{Op: ChildRan, Name: "c", Value: "other"}:                  ChildTwice,
		{Op: ChildStarted, Name: "d", Value: "other"}:              Lost,
		{Op: RunAdded, Task: "other"}:                              Unfinished,
	} {
		found := CheckRuns(append(slices.Clip(good), event))
		require.Len(t, found, 1, "%+v", event)
		require.Equal(t, want, found[0].Kind)
		event.Undone = true
		require.Empty(t, CheckRuns(append(slices.Clip(good), event)))
	}
}
