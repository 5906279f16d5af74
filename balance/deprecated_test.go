package balance

import (
	"slices"
	"testing"
	"time"
)

func TestSentences_areEjectionTimes(t *testing.T) {
	for name, pair := range map[string][2]Sentence{
		"constant":  {ConstantSentence(time.Second), ConstantEjectionTime(time.Second)},
		"jittered":  {JitteredSentence(time.Second, time.Minute), JitteredEjectionTime(time.Second, time.Minute)},
		"scheduled": {ScheduledSentence(1, 2), ScheduledEjectionTime(1, 2)},
		"default":   {DefaultSentence(), DefaultEjectionTime()},
	} {
		for n := range 10 {
			if got, want := pair[0](n, 1<<63), pair[1](n, 1<<63); got != want {
				t.Errorf("%s, ejection %d: %v, want %v", name, n, got, want)
			}
		}
	}
}

func TestStats_convictedCountsTheEjected(t *testing.T) {
	b, _ := newTest(t, Config{Accrual: ConsecutiveFailures(1, ConstantSentence(time.Minute))}, 2)
	n := b.Nodes()[0]
	n.word.Add(oneRequest)
	Pick{node: n}.Done(Failure)
	if s := b.Stats(); s.Convicted != 1 || s.Ejected != 1 {
		t.Errorf("%d convicted, %d ejected", s.Convicted, s.Ejected)
	}
}

func TestQueue_startsOneForEachThatEnds(t *testing.T) {
	q := NewQueue(0)
	var started []int
	var ends []func()
	add := func(i int) {
		q.Do(func(done func()) { started, ends = append(started, i), append(ends, done) })
	}
	expect := func(waiting int, want ...int) {
		t.Helper()
		if !slices.Equal(started, want) || q.Waiting() != waiting {
			t.Fatalf("started %v with %d waiting, want %v with %d", started, q.Waiting(), want, waiting)
		}
	}
	for i := range 4 {
		add(i)
	}
	expect(2, 0, 1)
	ends[0]()
	ends[0]()
	expect(1, 0, 1, 2)
	ends[1]()
	ends[2]()
	add(4)
	add(5)
	expect(1, 0, 1, 2, 3, 4)
}

func TestAperture_fixedDoesNotWiden(t *testing.T) {
	for _, fixed := range []bool{false, true} {
		b, clock := newTest(t, Config{Policy: Aperture{Peer: Peer{3, 20}, Fixed: fixed}}, 50)
		steady(t, b, clock, hold(t, b, nil, 40), 2*time.Minute)
		if size := b.Stats().PhysicalAperture; (size == 13) != fixed {
			t.Errorf("fixed %v: %d servers", fixed, size)
		}
	}
}
