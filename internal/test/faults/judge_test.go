//go:build linux

package main

import (
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// added is an add that was sent and answered at these milliseconds.
func added(outcome history.Outcome, start, end time.Duration) history.Record {
	return history.Record{Op: history.Add, Outcome: outcome, Start: int64(start * time.Millisecond), End: int64(end * time.Millisecond)}
}

func TestLongestGap_knowsThatNobodyWasServedToTheEnd(t *testing.T) {
	records := []history.Record{added(history.OK, 0, 10), added(history.OK, 990, 1010), added(history.Unknown, 1100, 4000), added(history.OK, 1500, 1510)}
	for name, c := range map[string]struct{ from, to, want time.Duration }{
		"at the beginning": {1010, 2000, 500},
		"in the middle":    {0, 1600, 1000},
		"to the end":       {1400, 5000, 3490},
		"all the time":     {6000, 9000, 3000},
	} {
		if got := longestGap(records, int64(c.from*time.Millisecond), int64(c.to*time.Millisecond)); got != c.want*time.Millisecond {
			t.Errorf("%s: %v, want %v ms", name, got, int64(c.want))
		}
	}
}

func TestFirstAdd_countsOnlyWhatWasSentSince(t *testing.T) {
	records := []history.Record{added(history.OK, 0, 120), added(history.Unknown, 101, 102), added(history.OK, 110, 150)}
	if took, found := firstAdd(records, int64(100*time.Millisecond)); !found || took != 50*time.Millisecond {
		t.Errorf("%v, %v; want 50 ms", took, found)
	}
	if took, found := firstAdd(records, int64(111*time.Millisecond)); found {
		t.Errorf("%v, though nothing was added since", took)
	}
}

func TestSlowestPercent_countsThoseWhoGotNoAnswer(t *testing.T) {
	second := int64(time.Second)
	if got := slowestPercent([]history.Record{added(history.OK, 1, 2), added(history.Unknown, 5, 3005)}, 0, second); got != 3*time.Second {
		t.Errorf("an add without an answer: %v, want 3 s", got)
	}
	if got := slowestPercent(nil, 0, second); got != time.Second {
		t.Errorf("all clients are stuck: %v, want 1 s", got)
	}
}

func TestLongestCall_countsAllTriesOfCallsThatBeganInTime(t *testing.T) {
	var records []history.Record
	try := func(task string, outcome history.Outcome, start, end time.Duration) {
		x := added(outcome, start, end)
		x.Task = task
		records = append(records, x)
	}
	try("early", history.OK, 1, 900)
	try("quick", history.OK, 1000, 1010)
	try("repeated", history.Unknown, 1900, 2100)
	try("repeated", history.OK, 2200, 2400)
	try("late", history.OK, 2100, 5000)
	if got := longestCall(records, int64(time.Second), int64(2*time.Second)); got != 500*time.Millisecond {
		t.Errorf("%v, want 500 ms", got)
	}
}
