package main

import (
	"maps"
	"testing"

	"github.com/switchyard-dev/switchyard/bench/internal/report"
	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

func TestFullPlan_hasEveryCellAndRepeatsTheMainOnes(t *testing.T) {
	times := map[report.Cell]int{}
	for _, s := range fullPlan(system.All(), 3) {
		if _, err := scenario.Get(s.row.Name); err != nil {
			t.Error(err)
		}
		times[s.cell()]++
	}
	for row, want := range map[string]int{"add-64": 3, "drain": 3, "restart": 1} {
		c := report.Cell{Row: row, System: system.Switchyard}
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
		want[c] = 3
		if c.Row == "idle" {
			want[c] = 1
		}
	}
	for _, row := range []string{"tls-key", "add-unique"} {
		delete(want, report.Cell{Row: row, System: system.RabbitMQ3})
	}
	if !maps.Equal(times, want) {
		t.Errorf("measures %v, want %v", times, want)
	}
}
