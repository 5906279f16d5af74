package lag

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// phase is some minutes in which a queue is the same. Each worker has one place.
type phase struct {
	minutes, workers int
	add, perWorker   float64 // per second
	failing          float64 // share of the attempts
}

// healthy is a queue that uses 20 of its 25 workers.
var healthy = phase{minutes: 10, workers: 25, add: 200, perWorker: 10}

func (p phase) with(change func(*phase)) phase { change(&p); return p }

// live returns the state and the minutes of a queue after some phases. The first ends at noon.
func live(phases ...phase) (State, []Minute) {
	s := State{Now: noon.Add(-time.Duration(phases[0].minutes) * time.Minute), RateLimit: NoLimit, Concurrency: NoLimit}
	var minutes []Minute
	var waiting []time.Time // when each ready task was added
	for _, p := range phases {
		for range p.minutes {
			m := Minute{Start: s.Now, Workers: p.workers, Work: Work{Seconds: 60}}
			for range 60 {
				s.Now = s.Now.Add(time.Second)
				waiting = append(waiting, slices.Repeat([]time.Time{s.Now}, int(p.add))...)
				done := min(len(waiting), int(float64(p.workers)*p.perWorker*(1-p.failing)))
				waiting = waiting[done:]
				tried := float64(done) / (1 - p.failing)
				m.add(Work{Added: p.add, Completed: float64(done), Failed: tried - float64(done), Busy: tried / p.perWorker})
			}
			s.Ready, s.Age, s.Workers, s.Leased, s.Recent = int64(len(waiting)), 0, p.workers, int64(m.Busy/60+0.5), m.Work
			if s.Free = int64(p.workers) - s.Leased; len(waiting) > 0 {
				s.Age = s.Now.Sub(waiting[0])
			}
			m.Ready, m.Age = s.Ready, s.Age
			minutes = append(minutes, m)
		}
	}
	return s, minutes[max(len(minutes)-60, 0):]
}

func TestExplain_namesWhatChangedWhenTheQueueFellBehind(t *testing.T) {
	for name, c := range map[string]struct {
		then  func(*phase)
		cause Cause
		want  found
		next  finding.Action
	}{
		"no workers": {func(p *phase) { p.workers = 0 }, NoWorkers, found{Cause: finding.NoWorkers}, finding.StartWorker},
		"all gone":   {func(p *phase) { p.workers, p.minutes = 0, 3 }, WorkersGone, found{Cause: finding.WorkersGone, Workers: 25, Total: 25}, finding.ShowQueue},
		"some gone":  {func(p *phase) { p.workers = 10 }, WorkersGone, found{Cause: finding.WorkersGone, Workers: 15, Total: 25}, finding.ShowQueue},
		"failures":   {func(p *phase) { p.failing = 0.5 }, Failures, found{Cause: finding.AttemptsFailing, Share: 0.5}, finding.ShowErrors},
		"slower":     {func(p *phase) { p.perWorker = 4 }, SlowerTasks, found{Cause: finding.SlowerTasks, Rate: 4, Baseline: 10}, ""},
		"more added": {func(p *phase) { p.add = 500 }, MoreAdded, found{Cause: finding.MoreAdded, Rate: 500, Baseline: 200}, ""},
		"too few":    {func(p *phase) { p.add, p.workers, p.perWorker = 240, 20, 9 }, TooFewWorkers, found{Cause: finding.AddsOutpace, Rate: 240, Baseline: 180}, ""},
	} {
		s, minutes := live(healthy, healthy.with(c.then))
		e := Explain(s, minutes, Options{})
		require.Equal(t, []found{c.want}, facts(e), name)
		require.Equal(t, c.next, next(e).Action, name)
		require.Equal(t, c.cause, e.Cause, name)
		require.True(t, e.Behind, name)
		require.Equal(t, noon, e.Since, name)
		require.False(t, e.OrEarlier, name)
		require.Zero(t, e.DoneIn, name)
	}
}

func TestExplain_aBacklogIsBehindSinceItWasAddedAlthoughNothingIsAddedAnyMore(t *testing.T) {
	s, minutes := live(healthy, healthy.with(func(p *phase) { p.minutes, p.add = 1, 5000 }), healthy.with(func(p *phase) { p.add = 0 }))
	e := Explain(s, minutes, Options{})
	require.Equal(t, []found{{Cause: finding.Draining, Rate: 250}}, facts(e))
	require.Equal(t, noon, e.Since)
	require.Equal(t, 9*time.Minute, e.DoneIn)
	require.Equal(t, 45, e.Wanted, "135,000 tasks in five minutes take 45 workers")
	require.Equal(t, 25, Explain(s, minutes, Options{DrainTime: time.Hour}).Wanted, "a queue that is behind gives up no worker")
	require.False(t, Explain(s, minutes, Options{LateAfter: time.Hour}).Behind)
}

func TestExplain_saysWhenTheHistoryDoesNotReachBackFarEnough(t *testing.T) {
	s, minutes := live(healthy, healthy.with(func(p *phase) { p.minutes, p.workers = 90, 15 }))
	e := Explain(s, minutes, Options{})
	require.Equal(t, noon.Add(30*time.Minute), e.Since)
	require.True(t, e.OrEarlier)
}

func TestExplain_countsTheWorkersToKeepUpAndToBeDoneInAnHour(t *testing.T) {
	s, minutes := live(healthy, healthy.with(func(p *phase) { p.workers = 10 }))
	for _, history := range [][]Minute{minutes, nil} { // A fresh server has none.
		d := Explain(s, history, Options{}).Demand
		require.InDelta(t, 10, d.PerWorker, 1e-9)
		require.Equal(t, []int{20, 22}, []int{d.KeepUp, d.InHour})
	}
	require.Equal(t, 45, Explain(s, minutes, Options{}).Wanted, "25 for what is added, 20 for 60,000 tasks in five minutes")
	require.Equal(t, 20, Explain(s, nil, Options{}).Wanted, "a few seconds justify no more than twice as many")
}

func TestWanted_isNoMoreThanPresentWhileMoreWouldNotHelp(t *testing.T) {
	behind, minutes := live(healthy, healthy.with(func(p *phase) { p.add = 500 }))
	require.Greater(t, Explain(behind, minutes, Options{}).Wanted, 100)
	for name, c := range map[string]struct {
		change func(*State)
		cause  Cause
		wanted int
	}{
		"rate limit":            {func(s *State) { s.RateLimit = 250 }, RateLimit, 25},
		"rate limit of a key":   {func(s *State) { s.RateLimited, s.Free = true, 1 }, RateLimit, 25},
		"concurrency":           {func(s *State) { s.Concurrency = 25 }, ConcurrencyLimit, 25},
		"failures":              {func(s *State) { s.Recent.Failed = s.Recent.Completed }, Failures, 25},
		"failures, no worker":   {func(s *State) { s.Recent.Failed, s.Workers, s.Leased = s.Recent.Completed, 0, 0 }, Failures, 1},
		"paused with a lease":   {func(s *State) { s.Paused, s.Leased = true, 1 }, Paused, 25},
		"paused":                {func(s *State) { s.Paused, s.Leased = true, 0 }, Paused, 0},
		"rate limit of zero":    {func(s *State) { s.RateLimit, s.Leased, s.Workers = 0, 0, 0 }, RateLimit, 0},
		"concurrency of zero":   {func(s *State) { s.Concurrency, s.Leased = 0, 0 }, ConcurrencyLimit, 0},
		"limit is not reached":  {func(s *State) { s.RateLimit = 400 }, None, 50},
		"slots are not used up": {func(s *State) { s.Concurrency = 40 }, None, 40},
	} {
		s := behind
		c.change(&s)
		e := Explain(s, minutes, Options{})
		require.Equal(t, c.cause, e.CappedBy, name)
		require.Equal(t, c.wanted, e.Wanted, name)
		require.Equal(t, !s.Paused, e.Behind, name)
	}
}

func TestWanted_followsTheLoadDownToZeroAndBack(t *testing.T) {
	wanted := func(phases ...phase) int { s, m := live(phases...); return Explain(s, m, Options{}).Wanted }
	gone := healthy.with(func(p *phase) { p.add, p.workers = 0, 0 })
	require.Equal(t, 25, wanted(healthy))
	require.Equal(t, 5, wanted(healthy, healthy.with(func(p *phase) { p.add = 40 })))
	require.Equal(t, 0, wanted(healthy, healthy.with(func(p *phase) { p.add = 0 })))
	require.Equal(t, 0, wanted(healthy, gone))
	require.Equal(t, 33, wanted(healthy, gone, gone.with(func(p *phase) { p.add, p.minutes = 200, 2 })), "what a worker achieves is remembered")
	require.Equal(t, 1, wanted(gone.with(func(p *phase) { p.add = 200 })), "the first worker shows what a worker achieves")
}

func TestWanted_isNotZeroForAQueueThatIsSeenBetweenTwoTasks(t *testing.T) {
	s, minutes := live(healthy)
	s.Leased, s.Free = 0, 25
	require.Equal(t, 1, Explain(s, nil, Options{}).Wanted, "without a history")
	s.Workers, s.Free, s.Recent = 0, 0, Work{}
	require.Equal(t, 1, Explain(s, minutes, Options{}).Wanted, "its partitions have just moved")
}

func TestWanted_isOneWorkerForEachLongTaskAtMost(t *testing.T) {
	s := State{Now: noon, RateLimit: NoLimit, Concurrency: NoLimit, Workers: 4, Leased: 4, Ready: 30, Age: 20 * time.Minute}
	minutes := []Minute{{Start: noon.Add(-time.Minute), Workers: 4, Work: Work{Seconds: 60, Completed: enough, Busy: enough * 3600}}}
	require.Equal(t, 34, Explain(s, minutes, Options{}).Wanted)
	s.Workers, s.Leased, s.Ready, s.Age = 1, 1, 0, 0
	require.Equal(t, 1, Explain(s, nil, Options{}).Wanted)
}

func TestExplain_keepsItsPromisesInAnyState(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	some := func() int64 { return []int64{0, 0, 1, 3, 50, 1e6, 1e12}[r.IntN(7)] }
	work := func() Work { return Work{15, float64(some()), float64(some()), float64(some()), float64(some()) / 100} }
	for range 20_000 {
		s := State{
			Now: noon, Paused: r.IntN(9) == 0, RateLimit: float64(some() - r.Int64N(2)), Concurrency: some() - r.Int64N(2), Ready: some(), Leased: some(),
			Age: time.Duration(some()) * time.Millisecond, Workers: int(min(some(), 1e4)), Free: some(), RateLimited: r.IntN(4) == 0, OutOfSlots: r.IntN(4) == 0, Recent: work(),
			Held: some(), Delayed: some(), Dead: some(), LongestRun: time.Duration(some()) * time.Millisecond, Quiet: time.Duration(some()) * time.Millisecond,
		}
		var minutes []Minute
		for ago := r.IntN(9); ago > 0; ago -= 1 + r.IntN(2) {
			minutes = append(minutes, Minute{noon.Add(-time.Duration(ago) * time.Minute), work(), some(), time.Duration(some()) * time.Millisecond, r.IntN(3)})
		}
		e := Explain(s, minutes, Options{})
		ok := e.Cause >= None && e.Cause <= Blocked && e.Findings[0].Cause != "" && e.DoneIn >= 0 && e.Wanted >= 0 && e.Wanted <= maxWorkers && e.InHour >= e.KeepUp &&
			(s.Leased == 0 || e.Wanted > 0) && (e.CappedBy == None || e.Wanted <= max(s.Workers, 1)) && (!e.Behind || e.Cause != None && !e.Since.After(noon.Add(-s.Age)))
		if !ok {
			t.Fatalf("%+v\n%+v\n%+v", s, minutes, e)
		}
	}
}

func TestHarm_weighsFailuresAgainstWaits(t *testing.T) {
	late := func(ready int64, age time.Duration) int64 {
		return Harm(&State{Ready: ready, Age: age}, &Explanation{Behind: true, Cause: NoWorkers})
	}
	failing := func(dead int64, rate float64) int64 {
		return Harm(&State{Dead: dead}, &Explanation{Cause: Failures, FailRate: 0.79 * rate, CompleteRate: 0.21 * rate})
	}
	require.Greater(t, failing(0, 1.0/60), late(1, 24*time.Hour), "one attempt a minute against a single task")
	require.Greater(t, late(50_000, 5*time.Minute), failing(100, 5))
	require.Greater(t, failing(100, 5), failing(0, 5))
	require.Greater(t, late(10, time.Hour), late(10, 2*time.Minute))
	require.Zero(t, Harm(&State{Ready: 900, Dead: 900}, &Explanation{Cause: None, CompleteRate: 900}))
}

func TestCompare_putsTroubleFirst(t *testing.T) {
	want := []Rank{
		{Name: "unreached", Unreached: true}, {Name: "failing", Cause: Failures, Harm: 9},
		{Name: "latest", Behind: true, Harm: 3, Age: time.Hour}, {Name: "late", Behind: true, Harm: 3, Age: time.Minute, Rate: 9},
		{Name: "many dead", Dead: 26}, {Name: "dead", Dead: 1, Rate: 9},
		{Name: "waiting", Cause: NoWorkers, Rate: 1}, {Name: "busy", Cause: None, Rate: 50}, {Name: "a", Cause: None}, {Name: "b"},
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortFunc(got, Compare)
	require.Equal(t, want, got)
}

func TestExplain_takesNeitherLongTasksNorRareOnesForAStall(t *testing.T) {
	// A task is added every two minutes, and takes eight. One has ended every two minutes, until three minutes ago.
	s := State{Now: noon, RateLimit: NoLimit, Concurrency: NoLimit, Workers: 4, Leased: 4, Ready: 30, Age: time.Hour, LongestRun: 8 * time.Minute, Recent: Work{Seconds: 30}}
	var minutes []Minute
	for ago := 59; ago > 0; ago-- {
		m := Minute{Start: noon.Add(-time.Duration(ago) * time.Minute), Workers: 4, Work: Work{Seconds: 60, Busy: 240, Added: float64(ago % 2)}}
		if ago > 3 {
			m.Completed = float64(1 - ago%2)
		}
		minutes = append(minutes, m)
	}
	e := Explain(s, minutes, Options{})
	require.Equal(t, None, e.CappedBy)
	require.Greater(t, e.Wanted, 4)
	require.InEpsilon(t, 1/480.0, e.PerWorker, 0.1)
	require.InEpsilon(t, 1/120.0, e.AddRate, 0.25)
	require.Positive(t, e.CompleteRate)
}

func TestExplain_callsOnlyAnEmptyQueueIdle(t *testing.T) {
	for _, c := range []struct {
		state State
		want  []found
	}{
		{State{}, []found{{Cause: finding.Idle}}},
		{State{Delayed: 410}, []found{{Cause: finding.TasksDelayed, Tasks: 410}}},
		{State{Dead: 1}, []found{{Cause: finding.TasksDead, Tasks: 1}}},
		{State{Held: 3}, []found{{Cause: finding.TasksHeld, Tasks: 3}}},
		{State{Leased: 1, Workers: 1, Dead: 2}, []found{{Cause: finding.NoRatesYet}, {Cause: finding.TasksDead, Tasks: 2}}},
	} {
		c.state.RateLimit, c.state.Concurrency = NoLimit, NoLimit
		require.Equal(t, c.want, facts(Explain(c.state, nil, Options{})))
	}
}

func TestWanted_doesNotGrowBetweenTwoAttemptsThatTimeOut(t *testing.T) {
	s, minutes := live(healthy)
	s.Now, s.Ready, s.Age, s.Leased, s.Free, s.Recent = noon.Add(40*time.Second), 80_000, 40*time.Second, 0, 0, Work{Seconds: 30, Added: 6000, Failed: 2}
	e := Explain(s, minutes, Options{})
	require.Equal(t, found{Cause: finding.NoCompletions, Time: 40 * time.Second}, facts(e)[0])
	require.Equal(t, 25, e.Wanted)
}

func TestWanted_keepsTheWorkersThatWereAddedWhileSomeAttemptsFail(t *testing.T) {
	failing := healthy.with(func(p *phase) { p.failing = 0.4 })
	s, minutes := live(healthy, failing, failing.with(func(p *phase) { p.minutes, p.workers = 2, 32 }))
	e := Explain(s, minutes, Options{})
	require.Equal(t, Failures, e.CappedBy)
	require.Equal(t, 32, e.Wanted)
	require.False(t, e.Futile)
}

func TestExplain_takesNoShortDropForSlowerTasks(t *testing.T) {
	s, minutes := live(healthy, healthy.with(func(p *phase) { p.minutes, p.perWorker = 2, 4 }))
	require.Equal(t, TooFewWorkers, Explain(s, minutes, Options{}).Cause)
}

func TestWanted_doesNotKeepTheWorkersThatAnOutageHasKilled(t *testing.T) {
	// Tasks take a second. Four workers were restarted under new names again and again, and the outage has just ended.
	minutes := []Minute{
		{Start: noon, Work: Work{Seconds: 60, Added: 120, Completed: 118, Busy: 130}, Workers: 4},
		{Start: noon.Add(time.Minute), Work: Work{Seconds: 60, Added: 120, Completed: 30, Busy: 289}, Ready: 83, Age: 41 * time.Second, Workers: 11},
		{Start: noon.Add(2 * time.Minute), Work: Work{Seconds: 60, Added: 120, Completed: 20, Failed: 11, Busy: 868}, Ready: 179, Age: 83 * time.Second, Workers: 19},
	}
	s := State{
		Now: noon.Add(3 * time.Minute), RateLimit: NoLimit, Concurrency: NoLimit, Ready: 179, Leased: 11, Workers: 11, Age: 84 * time.Second,
		LongestRun: 46 * time.Second, Quiet: 200 * time.Millisecond, Recent: Work{Seconds: 30, Added: 60, Completed: 20, Failed: 8},
	}
	require.LessOrEqual(t, Explain(s, minutes, Options{}).Wanted, 8)
}

func TestExplain_countsTasksBehindKeysAsBacklog(t *testing.T) {
	s, minutes := live(phase{minutes: 5, workers: 1, add: 1, perWorker: 1})
	s.Recent.Added, s.Keyed = 0, true
	s.Ready, s.Held, s.Age = 1, 7199, time.Minute
	for i := range minutes {
		minutes[i].Added = 0
	}
	e := Explain(s, minutes, Options{})
	require.Equal(t, 2*time.Hour, e.DoneIn)
	require.Equal(t, 2, e.InHour)

	s.TimeToLive = 3 * time.Hour
	require.Len(t, Explain(s, minutes, Options{}).Findings, 1)
	s.TimeToLive, s.Ready = time.Hour, 0
	require.Contains(t, facts(Explain(s, minutes, Options{})), found{Cause: finding.TasksWillExpire, Time: time.Hour})
}
