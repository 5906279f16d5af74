package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// Cell is one row on one system.
type Cell struct{ Row, System string }

// operand is a figure of a cell.
type operand struct {
	Cell
	figure scenario.Figure
}

// bound limits a figure, or its ratio to another. Rates must reach it, and all else must stay within it.
type bound struct {
	value, base operand
	limit       float64
}

// target is met if all its bounds hold.
type target struct {
	title  string
	size   float64 // below this Size, a measurement says nothing about the target
	bounds []bound
}

// noWorse allows for the noise that `make cost` allows for.
const noWorse = 0.97

func ratio(row, sys, base string, figure scenario.Figure, limit float64) bound {
	return bound{operand{Cell{row, sys}, figure}, operand{Cell{row, base}, figure}, limit}
}

func targets() []target {
	const own, rate = system.Switchyard, scenario.Rate
	plain := func(row string, figure scenario.Figure, limit float64) bound {
		return bound{value: operand{Cell{row, own}, figure}, limit: limit}
	}
	of := func(title string, size float64, bounds ...bound) target { return target{title, size, bounds} }
	restart := Cell{"restart", own}
	return []target{
		of("syncs 1 ms slower, to asynq", 0, ratio("slow", own, system.Asynq, rate, 2.5)),
		of("HTTP, gRPC, to Go transport", 0, ratio("add-64", system.HTTP, own, rate, 0.75), ratio("add-64", system.GRPC, own, rate, 0.75)),
		of("HTTP batches, shared drain, to Go transport", 0, ratio("batch", system.HTTP, own, rate, 0.6), ratio("drain-shared", system.HTTP, own, rate, 0.6)),
		of("one caller p50, p99, to beanstalkd", 0, ratio("add-1", own, system.Beanstalkd, scenario.P50, 1.3), ratio("add-1", own, system.Beanstalkd, scenario.P99, 2)),
		of("add to handler p50, likewise", 0, ratio("handler", own, system.Beanstalkd, scenario.P50, 1.2)),
		of("shared drain, to older build", 0, ratio("drain-shared", own, system.Before, rate, noWorse)),
		of("memory, 100,000 tasks", 100_000, plain("memory", scenario.ResidentMB, 80)),
		of("200,000 queues: memory, creation, idle CPU", 200_000,
			plain("queues", scenario.ResidentMB, 500), plain("queues", rate, 10_000), plain("queues", scenario.IdleCPU, 2)),
		of("1,000,000 queues: memory, list, console", 1_000_000,
			plain("more-queues", scenario.ResidentMB, 1000), plain("more-queues", scenario.ListPage, 200_000), plain("more-queues", scenario.ConsolePage, 200_000)),
		of("restart, 5,000,000 tasks to 500,000", 5_000_000, bound{operand{restart, scenario.RestartLarge}, operand{restart, scenario.RestartSmall}, 2}),
	}
}

// TargetCells returns what must be measured to judge the targets outside the section on clusters.
func TargetCells() []Cell { return cellsOf(targets()) }

func cellsOf(targets []target) (cells []Cell) {
	for _, t := range targets {
		for _, b := range t.bounds {
			for _, c := range []Cell{b.value.Cell, b.base.Cell} {
				if c != (Cell{}) && !slices.Contains(cells, c) {
					cells = append(cells, c)
				}
			}
		}
	}
	return cells
}

func (b bound) relative() bool { return b.base != operand{} }

func (b bound) reached(f *File, size float64) (float64, bool) {
	if n, _ := f.median(b.value.Row, b.value.System, scenario.Size); n < size {
		return 0, false
	}
	v, ok := f.median(b.value.Row, b.value.System, b.value.figure)
	if !ok || !b.relative() {
		return v, ok
	}
	base, ok := f.median(b.base.Row, b.base.System, b.base.figure)
	return v / base, ok
}

// better reports whether a is a better value of the figure than b.
func better(figure scenario.Figure, a, b float64) bool {
	if figure.Kind() == scenario.Rate {
		return a > b
	}
	return a < b
}

func (b bound) String() string {
	sign := "≤"
	if b.value.figure.Kind() == scenario.Rate {
		sign = "≥"
	}
	if b.relative() {
		return fmt.Sprintf("%s%g×", sign, b.limit)
	}
	return sign + Format(b.value.figure, b.limit)
}

func (t target) line(f *File) []string {
	var limits, values []string
	var missed, unknown bool
	for _, b := range t.bounds {
		v, ok := b.reached(f, t.size)
		text := Format(b.value.figure, v)
		if b.relative() {
			text = fmt.Sprintf("%.2f×", v)
		}
		switch {
		case !ok:
			text, unknown = "–", true
		case better(b.value.figure, b.limit, v):
			text, missed = "**"+text+"**", true
		}
		limits, values = append(limits, b.String()), append(values, text)
	}
	verdict := "met"
	if missed {
		verdict = "**missed**"
	} else if unknown {
		verdict = "unmeasured"
	}
	return []string{t.title, strings.Join(slices.Compact(limits), ", "), strings.Join(values, ", "), verdict}
}

func (f *File) judge(w io.Writer, targets []target) {
	var lines [][]string
	for _, t := range targets {
		lines = append(lines, t.line(f))
	}
	markdown(w, []string{"", "target", "reached", ""}, lines)
}
