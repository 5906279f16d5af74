package main

import (
	"maps"
	"testing"

	"github.com/switchyard-dev/switchyard/bench/internal/report"
	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

func TestFullPlan_hasEveryCellAndRepeatsThoseOfTargets(t *testing.T) {
	times := map[report.Cell]int{}
	for _, s := range fullPlan(system.All(), 3) {
		if _, err := scenario.Get(s.row.Name); err != nil {
			t.Error(err)
		}
		times[s.cell()]++
	}
	for _, c := range report.TargetCells() {
		row, err := scenario.Get(c.Row)
		if err != nil {
			t.Fatal(err)
		}
		want := 1
		if row.Compares() {
			want = 3
		}
		if times[c] != want {
			t.Errorf("%v is measured %d times, want %d", c, times[c], want)
		}
	}
	for _, row := range scenario.Rows() {
		for _, sys := range system.All() {
			if c := (step{row, sys}).cell(); !sys.Older && row.Fits(sys) != (times[c] > 0) {
				t.Errorf("%v is measured %d times", c, times[c])
			}
		}
	}
}

func TestClusterPlan_hasEachCellOfTheSectionAndNoOther(t *testing.T) {
	times := map[report.Cell]int{}
	for _, s := range clusterPlan(scenario.Rows(), system.All(), 3) {
		times[s.cell()]++
	}
	want := map[report.Cell]int{}
	for _, c := range report.ClusterCells() {
		if want[c] = 3; c.Row == "idle" {
			want[c] = 1
		}
	}
	delete(want, report.Cell{Row: "delay", System: system.Switchyard})
	for _, row := range []string{"tls-key", "add-unique"} {
		delete(want, report.Cell{Row: row, System: system.Switchyard})
		delete(want, report.Cell{Row: row, System: system.RabbitMQ3})
	}
	if !maps.Equal(times, want) {
		t.Errorf("measures %v, want %v", times, want)
	}
}
