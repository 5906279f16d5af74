package lag

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

func TestExplain_wantsWorkersOnlyIfTheLimitHasRoomForThem(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	explain := func(l Limit, change func(*State)) Explanation {
		l.Name = "provider"
		l.Concurrency = NoLimit
		s := State{
			Now: now, RateLimit: NoLimit, Concurrency: NoLimit, Limit: &l, Ready: 100_000, Age: time.Hour, Workers: 4, Leased: 4,
			Recent: Work{Seconds: 30, Added: 3000, Completed: 120},
		}
		change(&s)
		return Explain(s, nil, Options{})
	}
	asItIs := func(*State) {}
	require.Greater(t, explain(Limit{Rated: true}, asItIs).Wanted, 4)

	// The limits of fairness keys alone would leave room for more workers.
	e := explain(Limit{Rated: true, Waiting: true}, func(s *State) { s.Throttle = Throttle{Tasks: 10, Others: 99_990, Rate: 1} })
	require.Equal(t, finding.LimitUsedUp, e.Findings[0].Cause)
	require.LessOrEqual(t, e.Wanted, 4)

	e = explain(Limit{Recovering: true, Waiting: true}, asItIs)
	require.Equal(t, finding.BreakerRecovering, e.Findings[0].Cause)
	require.LessOrEqual(t, e.Wanted, 4)

	e = explain(Limit{StoppedAt: now}, func(s *State) { s.Workers, s.Leased = 0, 0 })
	require.Equal(t, 1, e.Wanted, "a probe needs a worker")

	e = explain(Limit{Missing: true}, func(s *State) { s.Paused = true })
	require.Equal(t, Paused, e.Cause)
	require.True(t, finding.Has(e.Findings, finding.LimitMissing))
}
