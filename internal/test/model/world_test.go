package model

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// worldFeatures are the features of which every two have to meet.
var worldFeatures = []string{
	"key limit", "concurrency", "keep first", "until started", "window", "replace", "debounce", "run again", "group", "schedule",
	"dependency", "batch", "delay", "time to live", "retry", "abandon", "snooze", "reschedule", "priority", "fairness", "pause", "purge",
	"cancel", "redrive", "move", "dead letter", "retention", "max length", "partitions", "kill",
}

// rules are the situations that the programs have to reach, because a rule of the model makes a difference there.
var rules = []string{
	"a merge moves the deadline", "a merge moves the start", "a retry is superseded", "a redriven task is superseded",
	"an heir gets dependents", "completed content supersedes a dead task", "newer content waits for a running attempt",
	"the time to live starts after the wait", "dependents have a limit of their own", "a redrive revives a dependent",
	"a cancelled task keeps its slot",
	"a schedule is edited before its fire", "a schedule is edited while its fire waits for the jitter", "a schedule is edited after its fire",
}

// meet records a feature in the lives of the tasks of the first queue.
func (w *world) meet(feature string) {
	for _, j := range w.where(func(j *job) bool { return j.stored() && j.site == w.sites[0] }) {
		j.met[feature] = true
	}
}

// meetSettings records the settings that apply to each task, and its neighbours.
func (w *world) meetSettings() {
	for _, j := range w.where((*job).stored) {
		s := j.site
		for feature, on := range map[string]bool{
			"key limit": j.Key != "" && s.KeyConcurrency != nil, "concurrency": s.Concurrency != nil, "group": j.Key != "" && s.Ordered,
			"pause": s.paused, "retention": s.DeadMaxCount > 0 || s.DeadMaxAge != nil, "max length": s.MaxLength > 0,
		} {
			j.met[feature] = j.met[feature] || on
		}
		for _, o := range append(w.group(j), j.parents...) {
			if !slices.Contains(j.near, o) {
				j.near = append(j.near, o)
			}
		}
	}
}

// countPairs counts the features that met in one task, or in two of which one could hold up the other.
func (w *world) countPairs(pairs map[[2]string]int) {
	for pair := range pairs {
		a, b := pair[0], pair[1]
		if slices.ContainsFunc(w.jobs, func(j *job) bool {
			return slices.ContainsFunc(append(j.near, j), func(o *job) bool { return j.met[a] && o.met[b] || j.met[b] && o.met[a] })
		}) {
			pairs[pair]++
		}
	}
}

var pairsFlag = flag.Bool("model.pairs", false, "run further programs until every two features have met")

// mostPrograms is the number of further programs within which all pairs have to meet.
const mostPrograms = 2000

func TestFeatures_workTogether(t *testing.T) {
	if testing.Short() {
		testFeatures(t, inMemory, 3, nil)
	} else {
		testFeatures(t, inMemory, cmp.Or(*programsFlag, 25), rules)
	}
}

// The rules do not depend on the engine, so a few programs will do.
func TestFeatures_workTogetherOnPostgreSQL(t *testing.T) {
	testFeatures(t, onPostgres(t), cmp.Or(*programsFlag, 3), nil)
}

// testFeatures runs so many programs, and more until they have reached the rules.
func testFeatures(t *testing.T, open opener, programs int, rules []string) {
	pairs := map[[2]string]int{}
	for i, a := range worldFeatures {
		for _, b := range worldFeatures[:i] {
			pairs[[2]string{a, b}] = 0
		}
	}
	unmet := func() [][2]string {
		return slices.DeleteFunc(slices.Collect(maps.Keys(pairs)), func(p [2]string) bool { return pairs[p] > 0 })
	}
	unreached := slices.Clone(rules)
	if *programsFlag == 1 {
		unreached = nil
	}
	inBubble(t, func(t *testing.T) {
		n := 0
		for ; !t.Failed() && (n < programs || len(unreached) > 0 || *pairsFlag && len(unmet()) > 0); n++ {
			if n == programs+mostPrograms {
				t.Fatalf("never reached: %q; never met: %q", unreached, unmet())
			}
			seed := *seedFlag + uint64(n)
			ops := program(seed, worldSteps, 30)
			tr, err := try(open, seed, ops)
			unreached = slices.DeleteFunc(unreached, func(rule string) bool { return tr.reached[rule] })
			if tr.countPairs(pairs); err == nil {
				continue
			}
			shrink(ops, func(less []operation) bool {
				smaller, fault := try(open, seed, less)
				if fault != nil {
					tr, err = smaller, fault
				}
				return fault != nil
			})
			t.Error(strings.ReplaceAll(fmt.Sprintf("seed %d: %v\n%s", seed, err, strings.Join(tr.log, "\n")), idPrefix, "#"))
		}
		t.Logf("%d programs; %d of %d pairs of %d features met; missing: %q", n, len(pairs)-len(unmet()), len(pairs), len(worldFeatures), unmet())
	})
}
