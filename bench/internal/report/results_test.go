package report

import (
	"testing"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
)

func TestMedian_usesDisturbedRoundsOnlyIfThereAreNoOthers(t *testing.T) {
	round := func(system string, stolen, rate float64) Measurement {
		return Measurement{Row: "r", System: system, Stolen: stolen, Result: scenario.Result{Figures: map[scenario.Figure]float64{scenario.Rate: rate}}}
	}
	f := File{Measurements: []Measurement{round("a", 30, 1), round("a", 0, 9), round("a", 20, 2), round("b", 30, 1), round("b", 10, 3)}}
	for system, want := range map[string]float64{"a": 9, "b": 2} {
		if got, _ := f.median("r", system, scenario.Rate); got != want {
			t.Errorf("%s: got %v, want %v", system, got, want)
		}
	}
}
