package keyhome

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The explorer follows one key, since keys do not affect each other. Any number of adds arrive at any partition, and any
// number of owners are killed. Placements and decisions come from the real code; the world plays the engine's part.

var sizes = [...]int32{4, 16, 2}

// row is a Placement in less memory. The version is an index into sizes.
type row struct{ version, fewest, most int8 }

func rowOf(p Placement) row { return row{int8(p.Version), int8(p.Fewest), int8(p.Most)} }

func (r row) placement() Placement {
	return Placement{int64(r.version), sizes[r.version], int32(r.fewest), int32(r.most)}
}

// site is one of the partitions that the key can get to.
type site struct {
	stored  bool // Its rows have the key. The rest is in the memory of its owner.
	writing bool // An add has been accepted and is not durable yet.
	row     row
	refuses int8       // adds under versions below this one
	told    [3]Holding // by the other sites, under row.version
}

// add is a request that a site is deciding on.
type add struct {
	active bool
	at     int8
	row    row
	known  [3]Holding
}

type world struct {
	row     row
	sites   [3]site
	adds    [2]add
	cleared int8 // how many sites the root has found without strays
}

// flaw is a part of the rule that is left out.
type flaw string

const (
	noRefusal     flaw = "a partition that has answered accepts adds of older placements"
	noSync        flaw = "a partition answers before its writes are durable"
	noTurns       flaw = "a partition answers while it accepts a stray"
	noFence       flaw = "an owner that was replaced can still write"
	staleLoad     flaw = "a new owner goes by an old row"
	shortMemory   flaw = "partitions that are being emptied are not asked"
	forgetsStrays flaw = "former homes are forgotten although they have strays"
	staleSurvey   flaw = "former homes are forgotten although the placement has changed meanwhile"
)

type explorer struct {
	key     string
	numbers []int32 // of the sites
	adds    int
	flaw    flaw
}

// newExplorer finds a key whose homes with 4, 16 and 2 partitions fit.
func newExplorer(adds int, f flaw, fit func(a, b, c int32) bool) explorer {
	for i := 0; ; i++ {
		key := strconv.Itoa(i)
		numbers := slices.Collect(Settled(0, 2).Resize(1, 16).Others(-1, key))
		if len(numbers) <= 3 && fit(Home(key, 4), Home(key, 16), Home(key, 2)) {
			return explorer{key, numbers, adds, f}
		}
	}
}

func (e explorer) read(w *world, i int) {
	s := &w.sites[i]
	if s.row.version != w.row.version {
		s.told = [3]Holding{}
	}
	s.row = w.row
}

// answer has site i say whether it holds the key. It returns Unknown if the site has to wait or refuses.
func (e explorer) answer(w *world, i int, version int8) Holding {
	s := &w.sites[i]
	accepting := slices.ContainsFunc(w.adds[:], func(a add) bool { return int(a.at) == i && a.known[i] == Held })
	if s.row.version != version || accepting && e.flaw != noTurns || s.writing && e.flaw != noSync {
		return Unknown
	}
	if e.flaw != noRefusal {
		s.refuses = version
	}
	return s.holding()
}

func (s *site) holding() Holding {
	if s.stored {
		return Held
	}
	return NotHeld
}

// decide takes the next step of an add.
func (e explorer) decide(w *world, a *add) {
	s := &w.sites[a.at]
	action, n := a.row.placement().Decide(e.numbers[a.at], e.key, func(n int32) Holding { return a.known[slices.Index(e.numbers, n)] })
	switch other := slices.Index(e.numbers, n); {
	case action == Accept:
		s.writing = s.writing || a.row.version >= s.refuses
		*a = add{}
	case action == PassOn: // Adds arrive everywhere anyway.
		*a = add{}
	case other == int(a.at):
		a.known[other] = s.holding()
	default:
		a.known[other] = e.answer(w, other, a.row.version)
		if a.known[other] == NotHeld && s.row.version == a.row.version {
			s.told[other] = NotHeld
		}
	}
}

func (e explorer) kill(w *world, i int) {
	w.sites[i] = site{stored: w.sites[i].stored, row: w.row}
	if e.flaw == staleLoad {
		w.sites[i].row = rowOf(Settled(0, sizes[0]))
	}
	// The store refuses whatever the old owner still writes or reads.
	for k, a := range w.adds {
		if int(a.at) == i && e.flaw != noFence {
			w.adds[k] = add{}
		}
	}
}

func (e explorer) resize(w *world) {
	p := w.row.placement()
	if int(p.Version) == len(sizes)-1 {
		return
	}
	if e.flaw == shortMemory {
		p.Most = 0
	}
	if w.row = rowOf(p.Resize(p.Version+1, sizes[p.Version+1])); e.flaw != staleSurvey {
		w.cleared = 0
	}
}

// survey takes the root's next step towards forgetting the former homes.
func (e explorer) survey(w *world) {
	switch p, i := w.row.placement(), int(w.cleared); {
	case p.Fewest == p.Most:
	case i == len(e.numbers):
		w.row, w.cleared = rowOf(Settled(p.Version, p.Partitions)), 0
	default:
		if h := e.answer(w, i, w.row.version); h == NotHeld || h == Held && (p.Home(e.key) == e.numbers[i] || e.flaw == forgetsStrays) {
			w.cleared++
		}
	}
}

type step struct {
	name string
	do   func(*world)
}

func (e explorer) steps() []step {
	steps := []step{{"resize", e.resize}, {"survey", e.survey}}
	on := func(format string, n int, do func(*world)) { steps = append(steps, step{fmt.Sprintf(format, n), do}) }
	for i, n := range e.numbers {
		on("%d reads the row", int(n), func(w *world) { e.read(w, i) })
		on("%d is killed", int(n), func(w *world) { e.kill(w, i) })
		on("%d syncs", int(n), func(w *world) { s := &w.sites[i]; s.stored, s.writing = s.stored || s.writing, false })
		on("%d ends the last task", int(n), func(w *world) { w.sites[i].stored = false })
		on("an add arrives at %d", int(n), func(w *world) {
			if k := slices.Index(w.adds[:e.adds], add{}); k >= 0 {
				w.adds[k] = add{true, int8(i), w.sites[i].row, w.sites[i].told}
			}
		})
	}
	for k := range e.adds {
		on("add %d gives up", k, func(w *world) { w.adds[k] = add{} })
		on("add %d goes on", k, func(w *world) {
			if w.adds[k].active {
				e.decide(w, &w.adds[k])
			}
		})
	}
	return steps
}

// explore visits all worlds, and returns the shortest way to one in which two partitions hold the key.
func (e explorer) explore() (worlds []world, trace []string) {
	first := rowOf(Settled(0, sizes[0]))
	worlds = []world{{row: first, sites: [3]site{{row: first}, {row: first}, {row: first}}}}
	type origin struct{ world, step int32 }
	from, steps := map[world]origin{worlds[0]: {}}, e.steps()
	var w world
	for i := 0; i < len(worlds); i++ {
		for k, s := range steps {
			w = worlds[i]
			if s.do(&w); w == worlds[i] {
				continue
			}
			if _, seen := from[w]; seen {
				continue
			}
			from[w], worlds = origin{int32(i), int32(k)}, append(worlds, w)
			if a, b, c := w.sites[0].stored, w.sites[1].stored, w.sites[2].stored; a && b || a && c || b && c {
				for ; w != worlds[0]; w = worlds[from[w].world] {
					trace = slices.Insert(trace, 0, steps[from[w].step].name)
				}
				return worlds, trace
			}
		}
	}
	return worlds, nil
}

func movesTwice(a, b, c int32) bool { return a != b && a != c }

func TestKey_isNeverHeldByTwoPartitions(t *testing.T) {
	for name, fit := range map[string]func(a, b, c int32) bool{
		"moves twice": movesTwice,
		"moves back":  func(a, b, c int32) bool { return a != b && a == c },
		"moves late":  func(a, b, c int32) bool { return a == b && a != c },
	} {
		e := newExplorer(2, "", fit)
		if len(e.numbers) == 3 && !tier.Long() {
			e.adds = 1
		}
		worlds, trace := e.explore()
		require.Empty(t, trace, name)
		t.Logf("%s: partitions %v, %d adds at a time, %d states", name, e.numbers, e.adds, len(worlds))
		// A rule that accepts nothing would be safe too.
		home := slices.Index(e.numbers, Home(e.key, 2))
		require.True(t, slices.ContainsFunc(worlds, func(w world) bool { return w.row == rowOf(Settled(2, 2)) && w.sites[home].writing }))
	}
}

func TestExplorer_catchesEachBrokenRule(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, f := range []flaw{noRefusal, noSync, noTurns, noFence, staleLoad, shortMemory, forgetsStrays, staleSurvey} {
		_, trace := newExplorer(2, f, movesTwice).explore()
		require.NotEmpty(t, trace, f)
		t.Logf("%s: %q", f, trace)
	}
}
