package history

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

// added is an acknowledged add with the fields of spec.
func added(task string, at int64, spec Record) []Record {
	spec.Op, spec.Outcome, spec.Task, spec.Start, spec.End = Add, OK, task, ms(at), ms(at+1)
	if spec.Into != "" {
		spec.Outcome = Merged
	}
	return history(spec)
}

// ran is a delivery and its completion.
func ran(task string, from, to int64) []Record {
	token := fmt.Sprint(task, from)
	return history(deliver(task, token, from, from+1, 1000), complete(task, token, OK, to, to+1))
}

// died is a delivery and a failure for good.
func died(task string, from, to int64) []Record {
	records := ran(task, from, to)
	records[1].Op, records[1].Dead = Fail, true
	return records
}

func leftDead(task string) []Record { return history(dead(left(task, 2000))) }

// right is the verdict on a history without violations.
const right Kind = ""

func judged(t *testing.T, want Kind, options Options, parts ...[]Record) {
	t.Helper()
	for _, order := range orders(slices.Concat(parts...)) {
		if report := Check(order, options); want == right {
			assert.Empty(t, report.Violations)
		} else {
			assert.Equal(t, []Kind{want}, kinds(report), report.String())
		}
	}
}

func TestCheck_limitsOfKeysAndQueues(t *testing.T) {
	a, b, other := added("a", 0, Record{Key: "k"}), added("b", 0, Record{Key: "k"}), added("b", 0, Record{Key: "other"})
	perKey := Options{KeyConcurrency: 1}
	judged(t, OverLimit, perKey, a, b, ran("a", 10, 30), ran("b", 20, 40))
	judged(t, right, perKey, a, b, ran("a", 10, 21), ran("b", 20, 40))
	judged(t, right, perKey, a, b, history(deliver("a", "expires", 2, 3, 15), left("a", 99)), ran("b", 20, 40))
	judged(t, right, perKey, a, other, ran("a", 10, 30), ran("b", 20, 40))
	judged(t, OverLimit, Options{Concurrency: 1}, a, other, ran("a", 10, 30), ran("b", 20, 40))
}

func TestCheck_orderOfAGroup(t *testing.T) {
	a, b, ordered := added("a", 0, Record{Key: "k"}), added("b", 5, Record{Key: "k"}), Options{Ordered: true}
	reversed := slices.Concat(ran("b", 10, 20), ran("a", 30, 40))
	judged(t, right, ordered, a, b, ran("a", 10, 20), ran("b", 30, 40))
	judged(t, Overtook, ordered, a, b, reversed)
	judged(t, Overtook, ordered, a, added("b", 0, Record{Key: "k", Position: 1}), reversed)
	judged(t, right, ordered, a, added("b", 0, Record{Key: "k", Position: 1, Client: "other"}), reversed)
	judged(t, Overtook, ordered, a, b, ran("a", 10, 30), ran("b", 20, 40))
	samePoll := ran("b", 10, 40)
	samePoll[0].Position = 1
	judged(t, right, ordered, a, b, ran("a", 10, 30), samePoll)
	judged(t, Overtook, ordered, a, b, died("a", 10, 20), leftDead("a"), ran("b", 30, 40))
	judged(t, right, Options{Ordered: true, SkipDead: true}, a, b, died("a", 10, 20), leftDead("a"), ran("b", 30, 40))
}

func TestCheck_uniqueValues(t *testing.T) {
	first, window, again := Record{Unique: "v"}, Record{Unique: "v", Window: 50e6}, Record{Unique: "v", Mode: RunAgain}
	// Task a runs from 10 to 20, and b is sent at some moment.
	for _, c := range []struct {
		spec              Record
		at                int64
		ifAdded, ifMerged Kind
	}{
		{first, 15, Duplicate, right},
		{first, 20, right, right},
		{first, 30, right, BadMerge},
		{window, 30, Duplicate, right},
		{window, 60, right, BadMerge},
		{again, 5, right, right},
		{again, 15, right, BadMerge},
	} {
		a := slices.Concat(added("a", 0, c.spec), ran("a", 10, 20))
		judged(t, c.ifAdded, Options{}, a, added("b", c.at, c.spec), ran("b", 70, 80))
		c.spec.Into = "a"
		judged(t, c.ifMerged, Options{}, a, added("b", c.at, c.spec))
	}
	judged(t, BadMerge, Options{}, added("b", 0, Record{Unique: "v", Into: "unknown"}))
	judged(t, BadMerge, Options{}, added("a", 0, first), died("a", 10, 20), leftDead("a"), added("b", 30, Record{Unique: "v", Into: "a"}))
	judged(t, OverLimit, Options{}, added("a", 0, again), ran("a", 10, 30), added("b", 15, again), ran("b", 20, 40))
}

func TestCheck_onlyANewerTaskExcusesOneThatIsGone(t *testing.T) {
	replace := Record{Unique: "v", Mode: UntilStarted, Replaces: true}
	judged(t, right, Options{}, added("a", 0, replace), added("b", 30, replace), ran("b", 40, 50))
	judged(t, Lost, Options{}, added("a", 0, replace), ran("a", 10, 20), added("b", 30, replace))

	later, merged := replace, replace
	later.Deadline, merged.Into = ms(1000), "a"
	judged(t, Early, Options{}, added("a", 0, later), ran("a", 40, 50))
	judged(t, right, Options{}, added("a", 0, later), added("b", 30, merged), ran("a", 40, 50))
}

func TestCheck_eachFireAddsOneTask(t *testing.T) {
	fired := func(task string, at, delivered int64) []Record {
		records := ran(task, delivered, delivered+5)
		records[0].Fire = Fire{"s", ms(at)}
		return records
	}
	a, b, two := fired("a", 10, 10), fired("b", 20, 30), Options{Fires: []Fire{{"s", ms(10)}, {"s", ms(20)}}}
	judged(t, right, two, a, b)
	judged(t, Lost, two, a)
	judged(t, FiredTwice, two, a, b, fired("c", 20, 40))
	judged(t, Invented, two, a, b, fired("c", 25, 40))
	judged(t, Early, two, a, fired("b", 20, 15))
}

func TestCheck_dependentsFollowTheirDependencies(t *testing.T) {
	member := Record{Batch: "z"}
	both := slices.Concat(added("a", 0, member), added("b", 0, member), ran("a", 10, 20))
	succeed, fail := Options{Others: slices.Concat(both, ran("b", 10, 40))}, Options{Others: slices.Concat(both, died("b", 10, 40))}
	for _, spec := range []Record{{After: []string{"a", "b"}}, {BatchSize: 2}} {
		z := added("z", 0, spec)
		judged(t, right, succeed, z, ran("z", 50, 60))
		judged(t, BeforeDependency, succeed, z, ran("z", 30, 60))
		judged(t, BeforeDependency, Options{}, z, ran("z", 50, 60))
		judged(t, Lost, succeed, z, leftDead("z"))
		judged(t, right, fail, z, leftDead("z"))
		judged(t, BeforeDependency, fail, z, ran("z", 50, 60))
		spec.IgnoresFailures = true
		judged(t, right, fail, added("z", 0, spec), ran("z", 50, 60))
	}
}

func TestDeadLetters_eachDeadTaskArrivesOnce(t *testing.T) {
	death, letter := died("a", 10, 20), ran("a", 30, 40)
	for _, c := range []struct {
		queue, letters     []Record
		inQueue, inLetters Kind
	}{
		{death, letter, right, right},
		{death, nil, Lost, Lost},
		{death, slices.Concat(letter, ran("a", 50, 60)), right, CompletedTwice},
		{slices.Concat(death, leftDead("a")), letter, AfterCancel, right},
		{ran("a", 10, 20), letter, right, Invented},
	} {
		queue, letters := DeadLetters(append(added("a", 0, Record{}), c.queue...), c.letters)
		judged(t, c.inQueue, Options{}, queue)
		judged(t, c.inLetters, Options{}, letters)
	}
}
