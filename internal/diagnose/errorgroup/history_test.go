package errorgroup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistory_countsFailuresByTheirTime(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 30, 0, time.UTC)
	tally := Tally[int]{Now: now.UnixNano()}
	for _, ago := range []time.Duration{-time.Hour, 0, 30 * time.Second, 31 * time.Second, 59 * time.Minute, time.Hour, 23 * time.Hour, 25 * time.Hour} {
		tally.Add(Failure[int]{Error: "refused", At: now.Add(-ago).UnixNano()})
	}
	g := tally.Groups()[0]
	require.Equal(t, time.Date(2026, 3, 2, 11, 1, 0, 0, time.UTC).UnixNano(), g.Hour.Start)
	require.Equal(t, [HistorySteps]int64{0: 1, 58: 1, 59: 3}, g.Hour.Tasks)
	require.Equal(t, [HistorySteps]int64{1: 1, 56: 2, 58: 1, 59: 3}, g.Day.Tasks)
}
