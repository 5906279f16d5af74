package forecast

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// busy returns a scene of one partition, whose two workers have all their places taken by tasks of a second each. The task
// belongs to the first stream.
func busy(places int, limits Limits, task *Task, streams ...Stream) *Scene {
	limits.Partitions = 1
	s := &Survey{Leased: int64(places), Streams: streams, Task: task, Activity: meter.Activity{
		Workers: []meter.Worker{meter.NewWorker("a", true, false, false), meter.NewWorker("b", true, false, false)}, Runs: 100, RunTime: 1, RunSquare: 1,
	}}
	for i := range streams {
		s.Waiting += int64(streams[i].count())
		if rate := streams[i].Arrivals; rate > 0 {
			s.Activity.Arrivals = append(s.Activity.Arrivals, meter.Arrival{Rate: rate})
		}
	}
	sc := &Scene{Limits: limits, Queue: "q"}
	sc.Count(s)
	sc.Include(s)
	return sc
}

func stream(priority uint8, key string, runs ...Run) Stream {
	return Stream{Priority: priority, Key: key, Weight: 1, Ready: runs}
}

// behind returns the runs of a task that has n others before it.
func behind(n float64) []Run { return []Run{{Count: n}, {Count: 1, Task: true}} }

func (s Stream) arriving(rate float64) Stream { s.Arrivals = rate; return s }
func (s Stream) limited(rate float64) Stream  { s.Rate = &rate; return s }

func TestStart_isALowerBoundWhileOneWorkerGoesOnAndMostLeasesAreOverdue(t *testing.T) {
	s := stream(3, "", behind(30)...)
	for _, age := range []float64{16, 16, 0.5} {
		s.Running = append(s.Running, Running{Run: Run{Count: 1}, Age: age})
	}
	start := busy(3, Limits{}, &Task{Ready: true}, s).Start(WhatIf{})
	require.True(t, start.AtLeast)
	require.LessOrEqual(t, start.Wait, 31.0, "the worker that is left needs no longer")
}

func TestStart_followsTheArithmeticAtAnySize(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	ready := func() *Task { return &Task{Ready: true, Ahead: 1} }
	for _, n := range []float64{3000, 5e6, 1e9} {
		for name, c := range map[string]struct {
			scene *Scene
			want  float64
			cause Cause
		}{
			"first in, first out": {busy(10, Limits{}, ready(), stream(3, "", behind(n)...)), n / 10, Backlog},
			"many places":         {busy(int(min(n/30, 1e5)), Limits{}, ready(), stream(3, "", behind(n)...)), n / min(n/30, 1e5), Backlog},
			"a higher priority":   {busy(10, Limits{}, ready(), stream(3, "", behind(n)...), stream(1, "", Run{Count: n}), stream(5, "", Run{Count: n})), n / 5, Backlog},
			"a fair share":        {busy(10, Limits{}, ready(), stream(3, "a", behind(n/10)...), stream(3, "b", Run{Count: n})), n / 50, Backlog},
			"urgent arrivals":     {busy(10, Limits{}, ready(), stream(3, "", behind(n)...), stream(1, "").arriving(5)), n / 5, Backlog},
			"a rate limit":        {busy(10, Limits{Rate: new(2.0)}, ready(), stream(3, "", behind(n)...)), n / 2, RateLimit},
			"a concurrency limit": {busy(10, Limits{Concurrency: new(int32(2))}, ready(), stream(3, "", behind(n)...)), n / 2, Concurrency},
			"a slow key beside a fast one": {busy(1000, Limits{}, ready(), stream(3, "a", behind(30)...).limited(30/n), stream(3, "b").arriving(500)),
				n * 31 / 30, FairnessRateLimit},
			"a long group": {busy(10, Limits{Ordered: true}, &Task{Line: &Line{Slots: 1, Before: int64(n), Head: "h"}}, stream(3, "")), n, Group},
			"one of many short groups": {busy(10, Limits{Ordered: true}, &Task{Line: &Line{Slots: 1, Admitted: 1, Before: 3, Head: "h"}},
				stream(3, "", Run{Count: n / 10, Followers: 9}, Run{Count: 1, Own: true})), n / 20, Group},
			"a delay in a queue that keeps up": {busy(1000, Limits{}, &Task{Due: n}, stream(3, "").arriving(500)), n, Time},
			"a delay in one that does not":     {busy(10, Limits{}, &Task{Due: n}, stream(3, "").arriving(15)), n * 1.5, Time},
		} {
			e := c.scene.Explain()
			require.Equal(t, NoCause, e.Start.Never, "%s, %g", name, n)
			require.InEpsilon(t, c.want, e.Start.Wait, 0.1, "%s, %g", name, n)
			require.False(t, e.Start.AtLeast, "%s, %g", name, n)
			require.Equal(t, c.cause, e.Reasons[0].Cause, "%s, %g: %+v", name, n, e.Reasons)
		}
	}
}

func TestStart_isNeverIfUrgentTasksArriveFasterThanTheyStart(t *testing.T) {
	sc := busy(10, Limits{}, &Task{Ready: true}, stream(3, "", behind(1)...), stream(1, "", Run{Count: 100}).arriving(11))
	e := sc.Explain()
	require.Equal(t, Backlog, e.Start.Never)
	require.True(t, finding.Has(e.Reasons[0].Findings, finding.Starved))
	require.InEpsilon(t, 100/9.0, sc.Start(WhatIf{MoreWorkers: 2}).Wait, 0.2, "twice the workers gain 9 tasks a second")
}

func TestExplain_looksBehindTheFirstCause(t *testing.T) {
	e := busy(10, Limits{Paused: true, Rate: new(1.0)}, &Task{Ready: true, Ahead: 100}, stream(3, "", behind(100)...)).Explain()
	require.Equal(t, Paused, e.Start.Never)
	require.Equal(t, []Cause{Paused, RateLimit, Backlog}, []Cause{e.Reasons[0].Cause, e.Reasons[1].Cause, e.Reasons[2].Cause})
	require.InEpsilon(t, 100, e.Reasons[0].Remedies[0].Start.Wait, 0.05)
	require.Empty(t, e.Reasons[1].Remedies, "a higher limit does nothing for a paused queue")
}

func TestExplain_offersOnlyWhatBringsTheStartForward(t *testing.T) {
	commands := func(sc *Scene) (all []string) {
		for _, r := range sc.Explain().Reasons {
			for _, m := range r.Remedies {
				if command := m.Advice("", "q").Command; command != "" {
					all = append(all, strings.TrimPrefix(command, "switchyard "))
				}
			}
		}
		return all
	}
	keyed := func(limits Limits, line Line, ahead float64) *Scene {
		return busy(10, limits, &Task{Key: "k", Line: &line}, stream(3, "", Run{Count: ahead}))
	}
	require.Equal(t, []string{"queue update q --key-override k=10"}, commands(keyed(Limits{}, Line{Slots: 1, Before: 100}, 0)))
	require.Empty(t, commands(keyed(Limits{}, Line{Slots: 1, Before: 1}, 10_000)), "the backlog takes far longer than the key")

	overtaken := keyed(Limits{Ordered: true}, Line{Slots: 1, Before: 2}, 0)
	require.Empty(t, commands(overtaken), "no limit lets the tasks of a group overlap")
	require.Equal(t, Group, overtaken.Explain().Reasons[0].Cause)
	require.Equal(t, []string{"queue update q --key-override k=1"}, commands(keyed(Limits{Ordered: true}, Line{Before: 5, Head: "h"}, 0)))

	full := Limits{KeyOverrides: map[string]int32{}}
	for i := range api.MaxKeyOverrides {
		full.KeyOverrides[strconv.Itoa(i)] = 1
	}
	require.Empty(t, commands(keyed(full, Line{Slots: 1, Before: 100}, 0)), "the server would refuse another override")

	child := busy(10, Limits{}, &Task{ID: "child", Due: 3600, Open: 1}, stream(3, ""))
	child.Parents = []*Scene{busy(10, Limits{}, &Task{ID: "parent", Due: 60}, stream(3, ""))}
	require.Equal(t, []string{"task reschedule q child"}, commands(child))
	child.task.Due = 0
	require.Equal(t, []string{"task reschedule q parent"}, commands(child))

	// Neither helps alone, but there is no way around either.
	require.Equal(t, []string{"queue resume q", "queue update q --rate-limit none"}, commands(busy(10, Limits{Paused: true, Rate: new(0.0)}, &Task{Ready: true}, stream(3, "", behind(0)[1:]...))))
}

func TestExplain_aTaskThatExpiresFirstNeverStarts(t *testing.T) {
	e := busy(10, Limits{}, &Task{Ready: true, Ahead: 1000, Expires: new(60.0)}, stream(3, "", behind(1000)...)).Explain()
	require.Equal(t, Expires, e.Start.Never)
	require.Equal(t, Backlog, e.Reasons[0].Cause)
	require.Equal(t, finding.Prioritize, e.Reasons[0].Remedies[0].Action)
}

func TestStart_isALowerBoundUntilATaskHasEnded(t *testing.T) {
	s := stream(3, "", behind(10)...)
	s.Running = []Running{{Run: Run{Count: 2}, Age: 30}}
	sc := busy(2, Limits{}, &Task{Ready: true}, s)
	require.True(t, sc.Start(WhatIf{}).AtLeast, "the tasks that run have taken 30 times as long as earlier ones")
	sc.runs = 0
	e := sc.Start(WhatIf{})
	require.True(t, e.AtLeast)
	require.InDelta(t, 150, e.Wait, 1)
	require.Equal(t, Estimate{}, sc.Start(WhatIf{MoreWorkers: 11}), "with a free place, the run time does not matter")
}

func TestCatchUp_isNeverIfAKeyIsStoppedWhileOthersGoOn(t *testing.T) {
	sc := busy(10, Limits{}, nil, stream(3, "big", Run{Count: 1e4}).limited(0), stream(3, "small").arriving(2))
	require.Equal(t, Estimate{Never: FairnessRateLimit}, sc.CatchUp(WhatIf{MoreWorkers: 10}).CaughtUp)
}

func TestCatchUp(t *testing.T) {
	sc := busy(10, Limits{Rate: new(30.0)}, nil, stream(3, "", Run{Count: 1e6}).arriving(12))
	require.Equal(t, Outcome{Estimate{Never: Backlog}, WorkersBusy, 2}, sc.CatchUp(WhatIf{}))
	for _, c := range []struct {
		change WhatIf
		gain   float64 // tasks per second
		by     Cause
	}{
		{WhatIf{MoreWorkers: 2}, 20 - 12, WorkersBusy},
		{WhatIf{Workers: new(20)}, 30 - 12, RateLimit},
		{WhatIf{Workers: new(20), Rate: new(math.Inf(1))}, 100 - 12, WorkersBusy},
	} {
		o := sc.CatchUp(c.change)
		require.InEpsilon(t, 1e6/c.gain, o.CaughtUp.Wait, 0.1)
		require.Equal(t, c.by, o.LimitedBy)
	}
	require.Equal(t, NoWorker, sc.CatchUp(WhatIf{MoreWorkers: -5}).CaughtUp.Never)

	groups := busy(10, Limits{Ordered: true}, nil, stream(3, "", Run{Count: 2, Followers: 1e5})).CatchUp(WhatIf{MoreWorkers: 10})
	require.InEpsilon(t, 1e5, groups.CaughtUp.Wait, 0.1)
	require.Equal(t, KeyConcurrency, groups.LimitedBy)
	require.Equal(t, Outcome{Workers: 2}, busy(10, Limits{Paused: true}, nil).CatchUp(WhatIf{}))
}

func TestExplain_endsWithFiniteNumbersWhateverTheScene(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	r := rand.New(rand.NewPCG(1, 2))
	odd := func() float64 { return []float64{0, 0, 1e-300, 1e-3, 0.5, 1, 7, 1e4, 1e9}[r.IntN(9)] }
	for range 60 {
		streams := []Stream{stream(3, "", Run{Count: odd() + 1, Followers: odd()}).arriving(odd()), stream(1, "", Run{Count: odd()}).arriving(odd())}
		limits, task := Limits{}, &Task{Due: odd()}
		if r.IntN(2) == 0 {
			limits.Rate, streams[0] = new(odd()), streams[0].limited(odd())
		}
		if r.IntN(2) == 0 {
			task.Line = &Line{Slots: int32(odd()), Before: int64(odd())}
		}
		e := busy(int(odd()), limits, task, streams...).Start(WhatIf{MoreWorkers: r.IntN(3)})
		require.True(t, e.Wait >= 0 && !math.IsInf(e.Wait, 0), "%+v", e)
	}
}

func TestCause_hasTheNumbersOfTheAPI(t *testing.T) {
	names := map[Cause]string{
		NoCause: "unspecified", Time: "time", Paused: "paused", RateLimit: "rate_limit", FairnessRateLimit: "fairness_rate_limit", Concurrency: "concurrency",
		KeyConcurrency: "key_concurrency", Group: "group", Dependency: "dependency", RunAgain: "run_again", Backlog: "backlog",
		WorkersBusy: "workers_busy", NoWorker: "no_worker", NoWorkerOfKind: "no_worker_of_kind", Dead: "dead", Expires: "expires",
		Failures: "failures", SilentWorkers: "silent_workers",
		Sleep: "sleep", Signal: "signal", Children: "children", Limit: "limit",
	}
	require.Len(t, names, len(v1.WaitCause_name))
	for cause, name := range names {
		require.Equal(t, "WAIT_CAUSE_"+strings.ToUpper(name), v1.WaitCause(cause).String())
	}
}

func TestSurvey_fromAnotherNodeIsChecked(t *testing.T) {
	for _, text := range []string{`{"Task":{}}`, `{"Streams":[{"Priority":9,"Weight":1}]}`, `{"Streams":[{"Priority":3}]}`} {
		var s Survey
		require.NoError(t, json.Unmarshal([]byte(text), &s))
		require.False(t, s.Valid(), text)
	}
}

// BenchmarkExplain has as many partitions and streams as a scene can have, every sort of limit, and 11 million tasks.
func BenchmarkExplain(b *testing.B) {
	sc := &Scene{Queue: "q", Limits: Limits{Partitions: 9, Rate: new(900.0), Concurrency: new(int32(950))}}
	for n := range 9 {
		var streams []Stream
		for i := range keptStreams + 1 {
			streams = append(streams, stream(3, string(rune('a'+i)), Run{Count: 1e5}).limited(20).arriving(1))
		}
		var task *Task
		if n == 0 {
			task, streams[0].Ready = &Task{Ready: true, Ahead: 1e6}, behind(1e5)
		}
		s := busy(111, Limits{}, task, streams...).surveys[0]
		sc.Count(s)
		sc.Include(s)
	}
	for b.Loop() {
		sc.Explain()
	}
}
