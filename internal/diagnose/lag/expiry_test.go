package lag

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

func TestExplain_givesWorkersAndNoEndForABacklogThatWillExpire(t *testing.T) {
	s, _ := live(healthy)
	s.Ready, s.Age, s.Leased, s.Free = 100_000, 20*time.Second, 25, 0
	s.Recent = Work{Seconds: 30, Added: 6000, Completed: 7500, Busy: 750}
	e := Explain(s, nil, Options{})
	require.False(t, finding.Has(e.Findings, finding.TasksWillExpire))
	require.InDelta(t, 10, e.Pace, 0.01)

	// The workers complete more than is added, but need 400 s for what has 100 s left.
	require.Positive(t, Explain(s, nil, Options{}).DoneIn)
	s.TimeToLive = 2 * time.Minute
	e = Explain(s, nil, Options{})
	require.True(t, finding.Has(e.Findings, finding.TasksWillExpire))
	require.Zero(t, e.DoneIn)
	require.Equal(t, finding.Remedy{Action: finding.ScaleWorkers, Value: 100}, next(e))
	require.Equal(t, 100, e.InHour)

	s.Age = s.TimeToLive - time.Second
	require.Zero(t, next(Explain(s, nil, Options{})), "it is too late to start workers")
}
