package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

func postgresTargets() []target {
	own := func(row string, figure scenario.Figure) operand { return operand{Cell{row, system.Postgres}, figure} }
	toRiver := func(row string) bound {
		return bound{own(row, scenario.Rate), operand{Cell{row, system.River}, scenario.Rate}, 3}
	}
	peak := func(figure scenario.Figure) bound { return bound{value: own("peak-memory", figure), limit: 300} }
	return []target{
		{"64 connections, to River", 0, []bound{toRiver("add-64")}},
		{"8 producers, 64 workers, to River", 0, []bound{toRiver("together")}},
		{"drain, shared drain, to River", 0, []bound{toRiver("drain"), toRiver("drain-shared")}},
		{"pinned for ten minutes, to the usual rate", 600, []bound{
			{own("pinned", scenario.Rate.In(scenario.Pinned)), own("pinned", scenario.Rate.In(scenario.Usual)), 0.7},
		}},
		{"a minute after its end, likewise", 600, []bound{
			{own("pinned", scenario.Rate.In(scenario.After)), own("pinned", scenario.Rate.In(scenario.Usual)), 0.9},
		}},
		{"peak memory, 5,000,000 tasks, after a restart", 5_000_000, []bound{peak(scenario.PeakMB), peak(scenario.RestartedMB)}},
	}
}

// postgres writes the section about Switchyard on PostgreSQL, if that was measured.
func (f *File) postgres(w io.Writer) {
	if !slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.System == system.Postgres }) {
		return
	}
	fmt.Fprint(w, "\n## On PostgreSQL\n")
	f.judge(w, postgresTargets())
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
		a, _ := f.median("pinned", system.Postgres, figure)
		if b, _ := f.median("pinned", system.Postgres, base); b > 0 {
			return fmt.Sprintf("%.2f×", a/b)
		}
		return nothing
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
