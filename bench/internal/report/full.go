package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// fullTasks writes the sections about full tasks on three nodes, as far as they were measured.
func (f *File) fullTasks(w io.Writer) {
	for _, sys := range []string{system.Replicas, system.ReplicasBefore} {
		if f.has(sys, "add-full", "fleet", "fleet-full", "backlog", "backlog-full") {
			fmt.Fprintf(w, "\n## Bare and full tasks on %s\n", sys)
			f.bareAndFull(w, sys)
		}
		if f.has(sys, "large-backlog") {
			fmt.Fprintf(w, "\n## A large backlog of full tasks on %s\n", sys)
			f.largeBacklog(w, sys)
		}
		if f.has(sys, steadyRows...) {
			fmt.Fprintf(w, "\n## Full tasks at fixed rates on %s\n", sys)
			f.steady(w, sys)
		}
	}
}

// has reports whether any of the rows was tried on the system.
func (f *File) has(sys string, rows ...string) bool {
	return slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.System == sys && slices.Contains(rows, m.Row) })
}

func (f *File) bareAndFull(w io.Writer, sys string) {
	const rate = scenario.Rate
	size := f.text("backlog-full", sys, scenario.Size)
	var lines [][]string
	for _, l := range []struct {
		title, bare, full string
		figure            scenario.Figure
	}{
		{"64 adders", "add-64", "add-full", rate},
		{"64 producers, 8 workers; full tasks are kept", "fleet", "fleet-full", rate},
		{"batches, into an empty queue", "backlog", "backlog-full", rate.In(scenario.Empty)},
		{"batches, with " + size + " waiting", "backlog", "backlog-full", rate.In(scenario.Batches)},
		{"drain of " + size, "backlog", "backlog-full", rate.In(scenario.Drain)},
	} {
		ratio := f.quotient(operand{Cell{l.full, sys}, l.figure}, operand{Cell{l.bare, sys}, l.figure})
		lines = append(lines, []string{l.title, f.text(l.bare, sys, l.figure), f.text(l.full, sys, l.figure), ratio})
	}
	markdown(w, []string{"", "bare", "full", "ratio"}, lines)
}

func (f *File) largeBacklog(w io.Writer, sys string) {
	const row = "large-backlog"
	size, ok := f.median(row, sys, scenario.Size)
	if !ok {
		fmt.Fprint(w, "\nIt failed; see the notes.\n")
		return
	}
	of := func(figure scenario.Figure) operand { return operand{Cell{row, sys}, figure} }
	line := func(title string, tenth, all scenario.Figure) []string {
		return []string{title, f.text(row, sys, tenth), f.text(row, sys, all), f.quotient(of(all), of(tenth))}
	}
	rates := func(title, phase string) []string {
		return line(title, scenario.Rate.In(scenario.AtTenth(phase)), scenario.Rate.In(phase))
	}
	markdown(w, []string{"tasks waiting", count(size / 10), count(size), "ratio"}, [][]string{
		rates("batches", scenario.Batches),
		rates("64 adders", scenario.Adds),
		rates("drain", scenario.Drain),
		line("peak memory of a node", scenario.PeakMB.In(scenario.AtTenth(scenario.Drain)), scenario.PeakMB),
	})
	other := func(figure scenario.Figure) string { return f.text(row, sys, figure.In(scenario.OtherQueue)) }
	fmt.Fprintf(w, "\nAnother queue got %s tasks meanwhile. From add to handler: p50 %s, p99 %s, longest %s.\n",
		other(scenario.Size), other(scenario.P50), other(scenario.P99), other(scenario.Longest))

	// A median would hide a round that broke a limit.
	worst := func(title string, figure scenario.Figure) []string {
		return []string{title, Format(figure, f.highest(row, sys, figure))}
	}
	markdown(w, []string{"", "worst round"}, [][]string{
		worst("peak memory of a node", scenario.PeakMB),
		worst("what its settings allow", scenario.BudgetMB),
		worst("elections", scenario.Elections),
		worst("tasks of the other queue not served within 10 s", scenario.Unserved.In(scenario.OtherQueue)),
	})
}

var steadyRows = []string{"steady-20", "steady-200", "steady-2000"}

func (f *File) steady(w io.Writer, sys string) {
	var lines [][]string
	for _, row := range slices.Concat([]string{"idle"}, steadyRows) {
		line := []string{row}
		for _, figure := range []scenario.Figure{scenario.Rate, scenario.Cores, scenario.BusiestCores, scenario.ServerCPU, scenario.DiskBytes, scenario.NetworkBytes} {
			line = append(line, f.text(row, sys, figure))
		}
		lines = append(lines, line)
	}
	markdown(w, []string{"", "completions", "all nodes", "busiest node", "CPU per task", "written per task", "between nodes"}, lines)
}
