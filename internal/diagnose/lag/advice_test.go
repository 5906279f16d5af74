package lag

import (
	"cmp"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

type found = finding.Finding

// facts returns the findings without their remedies, and with rates rounded to three decimals.
func facts(e Explanation) (all []found) {
	round := func(x float64) float64 { return math.Round(x*1000) / 1000 }
	for _, f := range e.Findings {
		f.Remedies, f.Rate, f.Baseline, f.Share = nil, round(f.Rate), round(f.Baseline), round(f.Share)
		all = append(all, f)
	}
	return all
}

// next returns the first remedy.
func next(e Explanation) finding.Remedy {
	for _, f := range e.Findings {
		if len(f.Remedies) > 0 {
			return f.Remedies[0]
		}
	}
	return finding.Remedy{}
}

func TestExplain_findingsAndTheNextStep(t *testing.T) {
	type causes = []finding.Cause
	type remedy = finding.Remedy
	// busy has a backlog, with 10 tasks added and 2 completed per second.
	busy := func(s State) State {
		s.Ready, s.Age, s.Workers, s.Leased, s.Recent = 5000, time.Hour, 2, 2, Work{Seconds: 30, Added: 300, Completed: 60, Busy: 60}
		return s
	}
	silent := Silence{Tasks: 2, Workers: 1, Left: time.Hour}
	redrive := &found{Cause: finding.Redriving, Remedies: []remedy{{Action: finding.ShowOperation, Operation: "r"}}}
	steady := Work{Seconds: 30, Added: 92, Completed: 92, Busy: 30}
	flaky := steady
	flaky.Failed = 8
	for name, c := range map[string]struct {
		state State
		want  causes
		next  remedy
	}{
		"paused":                          {State{Paused: true}, causes{finding.Paused}, remedy{Action: finding.Resume}},
		"paused for a move":               {State{Paused: true, Move: "m"}, causes{finding.Paused}, remedy{Action: finding.AwaitMove, Operation: "m"}},
		"rate limit":                      {busy(State{RateLimit: 2}), causes{finding.RateLimit}, remedy{Action: finding.RaiseRateLimit, Value: 13}},
		"rate limit of a key":             {busy(State{RateLimited: true, Free: 1}), causes{finding.Throttled}, remedy{Action: finding.ShowQueue}},
		"concurrency":                     {busy(State{Concurrency: 2}), causes{finding.ConcurrencyLimit}, remedy{Action: finding.RaiseConcurrency, Value: 13}},
		"silent workers use up the limit": {busy(State{Concurrency: 4, Silent: silent}), causes{finding.ConcurrencyLimit, finding.SilentWorkers}, remedy{Action: finding.ReleaseSilent}},
		"only silent workers":             {State{Silent: silent}, causes{finding.SilentWorkers}, remedy{Action: finding.ReleaseSilent}},
		"no heartbeat":                    {State{Leased: 1, Workers: 1, Unheard: Unheard{Tasks: 1, For: time.Minute}}, causes{finding.NoRatesYet, finding.NoHeartbeat}, remedy{Action: finding.ListUnheard, Time: time.Minute}},
		"stopped keys":                    {State{Held: 3, KeysStopped: true}, causes{finding.KeysStopped}, remedy{Action: finding.RaiseKeyConcurrency, Value: 1}},
		"behind a dead task":              {State{Held: 3, Dead: 1}, causes{finding.TasksBlocked, finding.TasksDead}, remedy{Action: finding.ListDead}},
		"only dead tasks":                 {State{Dead: 1}, causes{finding.TasksDead}, remedy{Action: finding.ShowErrors}},
		"expired, not idle":               {State{Expired: 4}, causes{finding.TasksExpired}, remedy{Action: finding.ListExpired}},
		"full":                            {State{Ready: 49, MaxLength: 50}, causes{finding.NoWorkers, finding.FullRejecting}, remedy{Action: finding.StartWorker}},
		"full and dropping":               {State{Delayed: 5, MaxLength: 5, DropOldest: true}, causes{finding.TasksDelayed, finding.FullDropping}, remedy{}},
		"a redrive":                       {State{Workers: 1, Dead: 9, Recent: steady, Operation: redrive}, causes{finding.KeepingUp, finding.Redriving, finding.TasksDead}, redrive.Remedies[0]},
		"a few failures":                  {State{Workers: 1, Recent: flaky}, causes{finding.KeepingUp, finding.AttemptsFailing}, remedy{Action: finding.ShowErrors}},
		"dead letters":                    {State{Ready: 2, DeadLetters: true}, causes{finding.DeadLetters}, remedy{Action: finding.ShowErrors}},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.state
			s.Now, s.RateLimit, s.Concurrency = noon, cmp.Or(s.RateLimit, NoLimit), cmp.Or(s.Concurrency, NoLimit)
			e := Explain(s, nil, Options{})
			var got causes
			for _, f := range e.Findings {
				got = append(got, f.Cause)
			}
			require.Equal(t, c.want, got)
			require.Equal(t, c.next, next(e))
		})
	}
}
