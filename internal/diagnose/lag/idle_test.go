package lag

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

func TestExplain_doesNotSayThatAQueueKeepsUpBeforeItHasRates(t *testing.T) {
	s := State{Now: noon, Leased: 2, Workers: 1, RateLimit: NoLimit, Concurrency: NoLimit, Recent: Work{Seconds: 30}}
	require.Equal(t, []found{{Cause: finding.NoRatesYet}}, facts(Explain(s, nil, Options{})))
	s.Recent.Completed = 3
	require.Equal(t, []found{{Cause: finding.KeepingUp}}, facts(Explain(s, nil, Options{})))
}

func TestExplain_anIdleQueueIsNotFailing(t *testing.T) {
	explain := func(s State, failed ...float64) Explanation {
		var minutes []Minute
		for i, n := range failed {
			minutes = append(minutes, Minute{Start: noon.Add(time.Duration(i) * time.Minute), Workers: 1, Work: Work{Seconds: 60, Added: n, Failed: n}})
		}
		s.Now, s.Recent.Seconds = noon.Add(time.Duration(len(failed))*time.Minute), 30
		s.Workers, s.Free, s.RateLimit, s.Concurrency = 1, 1, NoLimit, NoLimit
		return Explain(s, minutes, Options{})
	}
	for _, s := range []State{{}, {Dead: 3}, {Dead: 3, Delayed: 1}} {
		for _, burst := range []float64{1, 3, 21} {
			e := explain(s, burst, 0)
			require.Equal(t, None, e.Cause, "%+v after %v failures", s, burst)
			require.Zero(t, e.FailRate)
		}
	}
	require.Equal(t, Failures, explain(State{Delayed: 3, Retrying: 3}, 3, 0).Cause, "its tasks wait for their retries")
	require.Equal(t, Failures, explain(State{Dead: 4}, 1, 1, 1, 1).Cause, "tasks keep coming, and each dies at once")
	require.Equal(t, Failures, explain(State{Dead: 9, Recent: Work{Failed: 9}}, 9).Cause, "they have just died")
}
