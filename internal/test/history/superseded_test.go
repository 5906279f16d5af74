package history

import (
	"slices"
	"testing"
)

var version = Record{Key: "k", Unique: "v", Mode: RunAgain, Replaces: true}

func supersededBy(task, heir string, at int64) []Record {
	return history(Record{Op: Superseded, Outcome: OK, Task: task, Into: heir, Start: ms(at), End: ms(at + 1)})
}

func released(task string, from, to int64) []Record {
	records := ran(task, from, to)
	records[1].Op = Release
	return records
}

func TestCheck_aSupersededTaskHasEndedInFavourOfANewerOne(t *testing.T) {
	a, b := added("a", 0, version), added("b", 15, version)
	known := Options{AllSuperseded: true}
	judged(t, right, known, a, released("a", 10, 20), b, ran("b", 40, 50), supersededBy("a", "b", 60))
	judged(t, Lost, known, a, released("a", 10, 20), b, ran("b", 40, 50))
	judged(t, BadSupersede, known, a, supersededBy("a", "unknown", 60))
	judged(t, BadSupersede, known, a, ran("a", 10, 20), b, supersededBy("b", "a", 60))
	judged(t, BadSupersede, known, a, ran("a", 10, 20), b, ran("b", 40, 50), supersededBy("a", "b", 60))
	judged(t, BadSupersede, known, a, b, ran("b", 40, 50), supersededBy("a", "b", 60), released("a", 70, 80))
}

func TestCheck_aDependentWaitsForTheTaskThatReplacesItsParent(t *testing.T) {
	merged := version
	merged.Into = "a"
	parents := Options{Others: slices.Concat(
		added("a", 0, version), added("merged", 2, merged), added("b", 10, version), added("c", 20, version),
		supersededBy("a", "b", 90), supersededBy("b", "c", 90), ran("c", 40, 50),
	)}
	for _, parent := range []string{"a", "merged"} {
		dependent := added("d", 5, Record{After: []string{parent}})
		judged(t, right, parents, dependent, ran("d", 60, 70))
		judged(t, BeforeDependency, parents, dependent, ran("d", 30, 70))
		judged(t, Lost, parents, dependent, leftDead("d"))
	}
}

func TestCheck_inAGroupATaskWithADependentIsNotSuperseded(t *testing.T) {
	parents := func(attempt []Record) Options {
		return Options{OthersOrdered: true, Others: slices.Concat(
			added("a", 0, version), attempt, added("b", 15, version), ran("b", 40, 50), supersededBy("a", "b", 90),
		)}
	}
	afterA := Record{After: []string{"a"}}
	judged(t, BadSupersede, parents(nil), added("d", 5, afterA), ran("d", 60, 70))
	judged(t, right, parents(nil), added("d", 20, afterA), ran("d", 60, 70))
	judged(t, BadSupersede, parents(released("a", 10, 30)), added("d", 20, afterA), ran("d", 60, 70))
	judged(t, right, parents(died("a", 10, 30)), added("d", 20, afterA), ran("d", 60, 70))
}
