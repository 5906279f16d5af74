package activity

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// fixture is a table with a clock that the test sets.
type fixture struct {
	*testing.T
	*Table
	now      time.Duration
	registry *prometheus.Registry
}

func newFixture(t *testing.T, queues int) *fixture {
	f := &fixture{T: t, registry: prometheus.NewPedanticRegistry()}
	o := Options{Queues: queues, Now: func() int64 { return int64(f.now) }, Hidden: func(Name) {}}
	for i := range o.Events {
		o.Events[i] = fmt.Sprint("stat", i)
	}
	o.Events[partition.StatAdded] = "added"
	f.Table = New(o)
	f.registry.MustRegister(f.Table)
	return f
}

// scrape returns values by the name and labels of their series, such as "tasks_total added q".
func (f *fixture) scrape() map[string]float64 {
	families, err := f.registry.Gather()
	require.NoError(f, err)
	all := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			key := strings.TrimPrefix(family.GetName(), "switchyard_matching_")
			for _, l := range m.GetLabel() {
				if l.GetName() != "namespace" {
					key += " " + l.GetValue()
				}
			}
			all[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return all
}

func (f *fixture) rankAfter(d time.Duration) {
	f.now += d
	f.Rank()
}

// part stands for a partition.
type part struct {
	Source
	partition.Observation
}

func (f *fixture) load(queue string) *part {
	return &part{f.Enter(Name{"n", queue}), partition.Observation{Events: new([partition.NumStats]int64), Measures: &partition.Measures{}}}
}

func (p *part) add(n int) {
	p.Events[partition.StatAdded] += int64(n)
	p.Update(&p.Observation)
}

func TestTable_showsOnlyWhatAQueueHasDoneAndOnlyForAWhile(t *testing.T) {
	f := newFixture(t, 10)
	idle, polled, used := f.load("idle"), f.load("polled"), f.load("used")
	idle.add(0)
	require.Empty(t, f.scrape())
	polled.Polls = 2
	polled.add(0)
	require.Len(t, f.scrape(), 1+len(outcomeNames))
	used.add(1)
	f.rankAfter(time.Second)
	require.NotContains(t, f.scrape(), "waiting_polls used", "an empty queue has no gauges")
	f.rankAfter(2 * time.Minute)
	require.EqualValues(t, 1, f.scrape()["tasks_total added used"])
	f.rankAfter(time.Second)
	require.NotContains(t, f.scrape(), "tasks_total added used")
	require.EqualValues(t, 2, f.scrape()["waiting_polls polled"])

	f.rankAfter(15 * time.Minute)
	used.Working = true
	used.add(1)
	require.EqualValues(t, 2, f.scrape()["tasks_total added used"], "a counter that comes back continues")
	f.rankAfter(time.Second)
	f.rankAfter(time.Hour)
	require.Contains(t, f.scrape(), "waiting_polls used", "a queue with tasks keeps its series")
	for _, p := range []*part{idle, polled, used} {
		p.Leave()
	}
	for range 5 {
		f.rankAfter(time.Duration(remember) + 1)
	}
	require.Empty(t, f.scrape())
	require.Zero(t, len(f.queues)+len(f.retired[0])+len(f.retired[1]), "nothing stays in memory")
}

func TestTable_givesAPlaceOnlyToAQueueThatIsMuchBusier(t *testing.T) {
	f := newFixture(t, 2)
	busy, quiet, rival := f.load("busy"), f.load("quiet"), f.load("rival")
	turn := func(rivals int) {
		busy.add(1000)
		quiet.add(10)
		rival.add(rivals)
		f.rankAfter(30 * time.Second)
	}
	for range 20 {
		turn(15)
	}
	require.False(t, f.Shown(Name{"n", "rival"}))
	turn(500)
	turn(7)
	m := f.scrape()
	require.NotContains(t, m, "tasks_total added quiet")
	require.Equal(t, []float64{22_000, 7, 20*15 + 500 + 10}, []float64{m["tasks_total added busy"], m["tasks_total added rival"], m["tasks_total added _other"]})
}

func TestTable_countsEachEventOnceAndNeverBackwardsWhileQueuesComeAndGo(t *testing.T) {
	const limit = 3
	f, rng := newFixture(t, limit), rand.New(rand.NewPCG(1, 2))
	parts := make([]*part, 8)
	for i := range parts {
		parts[i] = f.load(fmt.Sprint("q", i))
	}
	last, added := map[string]float64{}, 0
	for step := range 300 {
		i := rng.IntN(len(parts))
		if rng.IntN(5) == 0 {
			parts[i].Leave()
			f.rankAfter(0)
			parts[i] = f.load(fmt.Sprint("q", i))
		}
		n := 1 + step*step*rng.IntN(10)
		added += n
		parts[i].add(n)
		series := 0
		for key, v := range f.scrape() {
			if strings.HasPrefix(key, "tasks_total added q") {
				series++
			}
			require.GreaterOrEqual(t, v, last[key], key)
			last[key] = v
		}
		require.LessOrEqual(t, series, limit)
		f.rankAfter(time.Second)
	}
	sum, named := 0.0, 0
	for key, v := range last {
		if strings.HasPrefix(key, "tasks_total added") {
			sum, named = sum+v, named+1
		}
	}
	require.EqualValues(t, added, sum)
	require.Greater(t, named, limit+1, "places have changed hands")
}

func TestTable_boundsTheKindsOfFailures(t *testing.T) {
	f := newFixture(t, 1)
	named, summed := f.load("q"), f.load("summed")
	fail := func(p *part, kind string) {
		p.Measures.Failures = map[string]int64{kind: 1}
		p.add(1)
	}
	fail(named, "")
	fail(named, "bad\xff")
	for i := range 100 {
		fail(named, fmt.Sprint("k", i))
	}
	fail(named, "k0")
	fail(summed, "k0")
	m := f.scrape()
	require.EqualValues(t, 1, m["task_failures_total bad\uFFFD q"])
	require.EqualValues(t, 2, m["task_failures_total k0 q"])
	require.EqualValues(t, 1+100-(kinds-1), m["task_failures_total _other q"])
	require.EqualValues(t, 1, m["task_failures_total _other _other"])
}

func TestTable_countsTheTimeInWhichAnyPartitionIsLimited(t *testing.T) {
	f := newFixture(t, 1)
	a, b := f.load("q"), f.load("q")
	for _, p := range []*part{a, b} {
		p.RateLimited = true
		p.add(0)
		f.now += time.Second
	}
	require.EqualValues(t, 2, f.scrape()["rate_limited_seconds_total q"], "without a turn, and once for both")
	a.RateLimited = false
	a.add(0)
	f.now += time.Second
	b.Leave()
	f.now += time.Minute
	require.EqualValues(t, 3, f.scrape()["rate_limited_seconds_total q"])
}

func TestTable_keepsNoPlaceForADeletedQueue(t *testing.T) {
	f := newFixture(t, 2)
	var all sync.WaitGroup
	for i := range 4 {
		all.Go(func() {
			for j := range 200 {
				name := fmt.Sprint(i, "-", j)
				p := f.load(name)
				p.add(1)
				p.Leave()
				f.Deleted(Name{"n", name})
				p.Polled(Empty) // A poll may end later.
			}
		})
	}
	for range 20 {
		f.Rank()
		f.scrape()
	}
	all.Wait()
	require.EqualValues(t, 2, f.room.Load())
	require.LessOrEqual(t, len(f.retired[0])+len(f.retired[1]), 2*4*2)
}
