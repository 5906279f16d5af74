package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// The backlogs that the targets are for.
const (
	targetBacklog      = 1_000_000
	targetLargeBacklog = 10_000_000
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

// quotient writes the ratio of two figures.
func (f *File) quotient(value, base operand) string {
	v, ok := bound{value: value, base: base}.reached(f, 0)
	if !ok {
		return nothing
	}
	return fmt.Sprintf("%.2f×", v)
}

func (f *File) bareAndFull(w io.Writer, sys string) {
	const rate = scenario.Rate
	size := f.text("backlog-full", sys, scenario.Size)
	var lines [][]string
	for _, l := range []struct {
		title, bare, full string
		figure            scenario.Figure
		limit, size       float64
		toEmpty           bool // The ratio is to full tasks into an empty queue, and not to bare ones.
	}{
		{"64 adders", "add-64", "add-full", rate, 0.8, 0, false},
		{"64 producers, 8 workers; full tasks are kept", "fleet", "fleet-full", rate, 0.6, 0, false},
		{"batches, into an empty queue", "backlog", "backlog-full", rate.In(scenario.Empty), 0.5, targetBacklog, false},
		{"batches, with " + size + " waiting", "backlog", "backlog-full", rate.In(scenario.Batches), 0.8, targetBacklog, true},
		{"drain of " + size, "backlog", "backlog-full", rate.In(scenario.Drain), 0.5, targetBacklog, false},
	} {
		b := bound{operand{Cell{l.full, sys}, l.figure}, operand{Cell{l.bare, sys}, l.figure}, l.limit}
		base := " bare"
		if l.toEmpty {
			b.base = operand{b.value.Cell, rate.In(scenario.Empty)}
			base = " the empty queue"
		}
		judged := target{size: l.size, bounds: []bound{b}}.line(f)
		lines = append(lines, []string{
			l.title, f.text(l.bare, sys, l.figure), f.text(l.full, sys, l.figure), f.quotient(b.value, b.base), b.String() + base, judged[len(judged)-1],
		})
	}
	markdown(w, []string{"", "bare", "full", "ratio", "target", ""}, lines)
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
	worst := func(title string, figure scenario.Figure, limit float64) []string {
		v := f.highest(row, sys, figure)
		verdict := "met"
		if v > limit {
			verdict = "**missed**"
		} else if size < targetLargeBacklog {
			verdict = "unmeasured"
		}
		return []string{title, "≤" + Format(figure, limit), Format(figure, v), verdict}
	}
	markdown(w, []string{"", "target", "worst round", ""}, [][]string{
		worst("peak memory of a node, within its settings", scenario.PeakMB, f.highest(row, sys, scenario.BudgetMB)),
		worst("elections", scenario.Elections, 0),
		worst("tasks of the other queue not served within 10 s", scenario.Unserved.In(scenario.OtherQueue), 0),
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
	limit := func(row string, figure scenario.Figure, limit float64) bound {
		return bound{value: operand{Cell{row, sys}, figure}, limit: limit}
	}
	f.judge(w, []target{
		{"idle", 0, []bound{limit("idle", scenario.Cores, 0.03)}},
		{"200 tasks a second", 0, []bound{limit("steady-200", scenario.Cores, 0.4), limit("steady-200", scenario.Rate, 190)}},
	})
}
