package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// postgres writes the section about Switchyard on PostgreSQL, if that was measured.
func (f *File) postgres(w io.Writer) {
	if !slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.System == system.Postgres }) {
		return
	}
	fmt.Fprint(w, "\n## On PostgreSQL\n")
	var lines [][]string
	for _, row := range []string{"add-64", "together", "drain", "drain-shared"} {
		lines = append(lines, []string{row, f.quotient(operand{Cell{row, system.Postgres}, scenario.Rate}, operand{Cell{row, system.River}, scenario.Rate})})
	}
	markdown(w, []string{"", "to River"}, lines)
	f.growth(w, []string{"peak-memory"}, []string{"tasks", "adds", "the node's peak memory", "after a restart"},
		scenario.Size, scenario.Rate, scenario.PeakMB, scenario.RestartedMB)
	f.pinned(w)
}

func (f *File) pinned(w io.Writer) {
	seconds, ok := f.median("pinned", system.Postgres, scenario.Size)
	if !ok {
		return
	}
	text := func(figure scenario.Figure) string { return f.text("pinned", system.Postgres, figure) }
	ratio := func(figure, base scenario.Figure) string {
		cell := Cell{"pinned", system.Postgres}
		return f.quotient(operand{cell, figure}, operand{cell, base})
	}
	var lines [][]string
	for _, p := range []struct{ phase, title string }{
		{scenario.Usual, "usual"},
		{scenario.Pinned, fmt.Sprintf("pinned for %g s, with the peak size", seconds)},
		{scenario.Slowest, fmt.Sprintf("its slowest %g s", seconds/10)},
		{scenario.After, fmt.Sprintf("%g s after its end", seconds/10)},
	} {
		rate, tables, live := scenario.Rate.In(p.phase), scenario.TablesMB.In(p.phase), scenario.LiveMB.In(p.phase)
		lines = append(lines, []string{p.title, text(rate), ratio(rate, scenario.Rate.In(scenario.Usual)), text(tables), text(live), ratio(tables, live)})
	}
	markdown(w, []string{"", "completions", "to the usual rate", "tables", "live data", "tables to live data"}, lines)
}
