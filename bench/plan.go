package main

import (
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/report"
	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// step is one measurement to make.
type step struct {
	row scenario.Row
	sys system.System
}

func (s step) cell() report.Cell { return report.Cell{Row: s.row.Name, System: s.sys.Name} }

// interleave repeats each row for all systems that it fits and that want takes.
// Each round begins with another system.
func interleave(rows []scenario.Row, systems []system.System, rounds int, want func(step) bool) (steps []step) {
	for round := range rounds {
		for _, row := range rows {
			var turn []step
			for _, sys := range systems {
				if s := (step{row, sys}); row.Fits(sys) && want(s) {
					turn = append(turn, s)
				}
			}
			for i := range turn {
				steps = append(steps, turn[(i+round)%len(turn)])
			}
		}
	}
	return steps
}

// clusterPlan has what the section on clusters needs. To save time, the idle row has one round, and a system that is slow
// to start has all its rounds at the end.
func clusterPlan(rows []scenario.Row, systems []system.System, rounds int) []step {
	cells := report.ClusterCells()
	part := func(rounds int, want func(step) bool) []step {
		return interleave(rows, systems, rounds, func(s step) bool { return slices.Contains(cells, s.cell()) && want(s) })
	}
	return slices.Concat(
		part(rounds, func(s step) bool { return !s.row.Fresh && !s.sys.SlowStart }),
		part(1, func(s step) bool { return s.row.Fresh }),
		part(rounds, func(s step) bool { return !s.row.Fresh && s.sys.SlowStart && !s.row.SlowNetwork }),
		part(rounds, func(s step) bool { return s.sys.SlowStart && s.row.SlowNetwork }),
	)
}

// isRepeated reports whether the full plan has several rounds of a step.
func isRepeated(s step) bool {
	mainRows := []string{"add-1", "add-64", "workers", "handler", "batch", "drain"}
	return s.row.Compares() && !s.sys.SlowStart && (slices.Contains(mainRows, s.row.Name) || slices.Contains(report.ClusterCells(), s.cell()))
}

// fullPlan has everything, the most important first, so that a budget cuts off the least.
func fullPlan(systems []system.System, rounds int) []step {
	steps := interleave(scenario.Rows(), systems, rounds, isRepeated)
	// once goes system by system, so that a server that is slow to start starts seldom.
	once := func(take func(system.System) bool, names ...string) {
		for _, sys := range systems {
			for _, name := range names {
				row, _ := scenario.Get(name) // a test checks that each row is in the plan
				s := step{row, sys}
				if take(sys) && row.Fits(sys) && !slices.ContainsFunc(steps, func(other step) bool { return other.cell() == s.cell() }) {
					steps = append(steps, s)
				}
			}
		}
	}
	own := func(s system.System) bool { return s.Name == system.Switchyard }
	current := func(s system.System) bool { return !s.Older }
	nearest := func(s system.System) bool { return own(s) || s.Name == system.Asynq }
	peers := func(s system.System) bool { return s.Peer }
	once(current, "add-1", "add-8", "add-64", "together", "add-1000")
	once(own, "queues", "restart")
	once(nearest, "tls", "open-loop", "add-shared", "drain", "drain-shared", "batch", "handler", "memory")
	once(own, "more-queues")
	once(peers, "open-loop", "handler", "batch", "drain", "slow")
	once(peers, "add-shared", "drain-shared", "tls", "memory")
	var small []string
	for _, row := range scenario.Rows() {
		if !row.Large {
			small = append(small, row.Name)
		}
	}
	once(current, small...)
	once(current, scenario.Names()...) // the large rows are last
	return steps
}
