package raftengine

import (
	"fmt"
	"hash/maphash"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// run explores breadth first and returns the shortest story that breaks a rule, or "".
func (x *modelExplorer) run() string {
	first := x.start()
	x.parents[x.hash(&first)] = 0
	for level := []group{first}; len(level) > 0; {
		var following []group
		for i := range level {
			g := &level[i]
			parent, story := x.hash(g), ""
			x.next(g, func(next *group, h happening) {
				x.steps++
				if story != "" {
					return
				}
				if x.problem != nil {
					problem := x.problem
					story = fmt.Sprintf("%s  %s\n  ⇒ %v", x.story(parent), h.String(x.all), problem)
					return
				}
				k := x.hash(next)
				if _, known := x.parents[k]; known {
					return
				}
				x.parents[k] = parent
				if x.sample > 0 && x.steps%x.sample == 0 {
					if err := x.heals(next); err != nil {
						story = fmt.Sprintf("%s  %s\n  ⇒ %v", x.story(parent), h.String(x.all), err)
						return
					}
				}
				following = append(following, *next)
			})
			if story != "" {
				return story
			}
		}
		if len(x.parents) > x.states {
			return fmt.Sprintf("more than %d states", x.states)
		}
		level = following
	}
	return ""
}

func (x *modelExplorer) hash(g *group) uint64 { return maphash.Comparable(x.seed, *g) }

// story tells how a state came about, by going its way again.
func (x *modelExplorer) story(at uint64) string {
	var way []uint64
	for ; at != 0; at = x.parents[at] {
		way = append(way, at)
	}
	var b strings.Builder
	g := x.start()
	for i := len(way) - 2; i >= 0; i-- {
		from, found := g, false
		x.next(&from, func(next *group, h happening) {
			if !found && x.hash(next) == way[i] {
				found, g = true, *next
				fmt.Fprintf(&b, "  %s\n", h.String(x.all))
			}
		})
	}
	return b.String()
}

// TestMembers_everyOrderOfEvents: one master in each term, which has everything that was committed
// before; and from everywhere a way back to a group in which everybody who runs has its vote.
func TestMembers_everyOrderOfEvents(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, e := range []struct {
		name        string
		quick, deep modelBounds
	}{
		{"three members",
			modelBounds{names: 3, terms: 3, length: 4, wipes: 1, sample: 5, states: 1 << 20},
			modelBounds{names: 3, terms: 3, length: 4, writes: 1, wipes: 1, partial: true, sample: 11, states: 1 << 24}},
		{"three members, two of which lose their data",
			modelBounds{names: 3, terms: 2, length: 4, wipes: 2, sample: 5, states: 1 << 20},
			modelBounds{names: 3, terms: 2, length: 5, wipes: 2, sample: 11, states: 1 << 24}},
		{"three members, one of which has damaged rows while another loses its data",
			modelBounds{names: 3, terms: 2, length: 2, wipes: 1, damages: 1, sample: 5, states: 1 << 20},
			modelBounds{names: 3, terms: 2, length: 4, wipes: 1, damages: 2, sample: 11, states: 1 << 24}},
		{"two members and a spare one",
			modelBounds{names: 2, spares: 1, terms: 2, length: 5, wipes: 1, orders: 1, sample: 1, states: 1 << 20},
			modelBounds{names: 2, spares: 1, terms: 3, length: 5, wipes: 1, orders: 1, sample: 11, states: 1 << 24}},
	} {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			b := e.quick
			if tier.Long() {
				b = e.deep
			}
			start := time.Now()
			x := newModelExplorer(trueModelRules(), b)
			story := x.run()
			t.Logf("%d states, %d steps, %d logs, %d calm times, %v", len(x.parents), x.steps, len(x.entries), len(x.calms), time.Since(start).Round(time.Millisecond))
			if story != "" {
				t.Fatal(story)
			}
		})
	}
}
