package lag

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// idleBeside returns a queue whose workers wait beside old ready tasks.
func idleBeside() State {
	return State{Now: noon, RateLimit: NoLimit, Concurrency: NoLimit, Ready: 500, Age: 3 * time.Minute, Workers: 4, Free: 4, Recent: Work{Seconds: 30}}
}

func TestExplain_aHoldIsNoPause(t *testing.T) {
	s := idleBeside()
	s.Hold.Until = noon.Add(5 * time.Minute)
	s.Released = 300
	e := Explain(s, nil, Options{})
	require.Equal(t, BackingOff, e.Cause)
	require.Equal(t, "backing off until 12:05:00 UTC (another 5m0s), as a worker has asked", finding.Summary(e.Findings))
	require.Empty(t, e.Findings[0].Remedies)
	require.True(t, e.Behind)
	require.Equal(t, 4, e.Wanted, "the workers are needed when it ends")
	require.Equal(t, []Symptom{{ProblemBehind, e.Findings[0]}}, Symptoms(&s, &e))

	s.Paused = true
	require.Equal(t, Paused, Explain(s, nil, Options{}).Cause)
}

func TestExplain_theHoldOfAKeyIsNoRateLimit(t *testing.T) {
	s := idleBeside()
	s.Hold = Hold{Keys: 1, Key: new("acme"), KeysUntil: noon.Add(time.Minute)}
	s.RateLimited = true
	s.Throttle = Throttle{Tasks: 500, ForGood: true}
	e := Explain(s, nil, Options{})
	require.Equal(t, []Cause{BackingOff, BackingOff}, []Cause{e.Cause, e.CappedBy})
	require.Equal(t, `fairness key "acme" is backing off until 12:01:00 UTC (another 1m0s), as a worker has asked`, finding.Summary(e.Findings))
	require.Empty(t, e.Findings[0].Remedies)

	// Other keys are behind a real limit.
	s.Throttle = Throttle{Tasks: 500, Rate: 1}
	e = Explain(s, nil, Options{})
	require.Equal(t, RateLimit, e.Cause)
	require.True(t, finding.Has(e.Findings, finding.KeysBackingOff))
}

func TestExplain_waitingForRetriesIsNotKeepingUp(t *testing.T) {
	for retrying, want := range map[int64]Cause{1: None, 729: Retrying} {
		s := State{Now: noon, RateLimit: NoLimit, Concurrency: NoLimit, Leased: 1, Workers: 4, Delayed: retrying, Retrying: retrying}
		s.Recent = Work{Seconds: 30, Added: 300, Completed: 300}
		e := Explain(s, nil, Options{})
		require.Equal(t, want, e.Cause)
		require.Equal(t, []found{{Cause: finding.TasksRetrying, Tasks: retrying}}, facts(e))
	}
}
