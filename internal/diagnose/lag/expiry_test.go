package lag

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestExplain_givesWorkersAndNoEndForABacklogThatWillExpire(t *testing.T) {
	s, _ := live(healthy)
	s.Ready, s.Age, s.Leased, s.Free = 100_000, 20*time.Second, 25, 0
	s.Recent = Work{Seconds: 30, Added: 6000, Completed: 7500, Busy: 750}
	e := Explain(s, nil, Options{})
	require.False(t, e.Expiring)
	require.InDelta(t, 10, e.Pace, 0.01)

	// The workers complete more than is added, but need 400 s for what has 100 s left.
	require.Positive(t, Explain(s, nil, Options{}).DoneIn)
	s.TimeToLive = 2 * time.Minute
	e = Explain(s, nil, Options{})
	require.True(t, e.Expiring)
	require.Zero(t, e.DoneIn)
	require.Contains(t, e.Summary, "so tasks will expire; 100 workers, started now, would get to the ready tasks in time")
	require.Equal(t, 100, e.InHour)

	s.Age = s.TimeToLive - time.Second
	require.NotContains(t, Explain(s, nil, Options{}).Summary, "started now")
}
