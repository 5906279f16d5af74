package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// clusterColumns are the systems of the replicated table.
var clusterColumns = []string{system.Switchyard, system.Replicas, system.NATS3, system.RabbitMQ3}

// clusterLine is a line of that table. A limit is the target for three nodes, as a ratio if there is a base.
type clusterLine struct {
	title, row string
	figure     scenario.Figure
	limit      float64
	base       string
}

var clusterLines = []clusterLine{
	{"64 adders", "add-64", scenario.Rate, 2.5, system.NATS3},
	{"8 producers, 8 workers of 8 handlers", "workers", scenario.Rate, 2.5, system.NATS3},
	{"64 adders, TLS; Switchyard by HTTP with an API key", "tls-key", scenario.Rate, 1.3, system.NATS3},
	{"64 adders, unique values or message IDs", "add-unique", scenario.Rate, 1.3, system.NATS3},
	{"servers' CPU per add", "add-64", scenario.ServerCPU, 0.4, system.NATS3},
	{"one caller, p50", "add-1", scenario.P50, 0.8, system.NATS3},
	{"add to handler at 500/s, p50", "handler", scenario.P50, 2.5, system.Switchyard},
	{"the same, p99", "handler", scenario.P99, 0, ""},
	{"idle and empty, share of a core", "idle", scenario.IdleCPU, 6, ""},
	{"64 adders, 1 ms between nodes", "delay", scenario.Rate, 0, ""},
}

// systemIn returns the system that the line shows in a column.
func (l clusterLine) systemIn(column string) string {
	if l.row == "tls-key" && column == system.Replicas {
		return system.ReplicasHTTP
	}
	return column
}

// furtherTargets are judged below the replicated table.
func furtherTargets() []target {
	const own, rate = system.Switchyard, scenario.Rate
	bulk := func(sys, before string) []bound {
		return []bound{ratio("batch", sys, before, rate, noWorse), ratio("drain", sys, before, rate, noWorse)}
	}
	return []target{
		{"three nodes, to NATS with all clients at its leader: adders, workers", 0, []bound{
			ratio("add-64", system.Replicas, system.NATS3Leader, rate, 1), ratio("workers", system.Replicas, system.NATS3Leader, rate, 1),
		}},
		{"the same, unique adds", 0, []bound{ratio("add-unique", system.Replicas, system.NATS3Leader, rate, 1)}},
		{"three nodes over HTTP without hints, to NATS: adders, workers", 0, []bound{
			ratio("add-64", system.ReplicasHTTP, system.NATS3, rate, 1.3), ratio("workers", system.ReplicasHTTP, system.NATS3, rate, 1.3),
		}},
		{"busiest node's CPU per add, 64 queues, four replica sets to one", 0, []bound{ratio("add-queues", system.FourSets, system.OneSet, scenario.BusiestCPU, 0.5)}},
		{"one node, to asynq: adders, workers, 25 KB", 0, []bound{
			ratio("add-64", own, system.Asynq, rate, 1.3), ratio("workers", own, system.Asynq, rate, 1.6), ratio("add-large", own, system.Asynq, rate, 1),
		}},
		{"one node, add to handler, p99, to beanstalkd", 0, []bound{ratio("handler", own, system.Beanstalkd, scenario.P99, 2)}},
		{"one node, to older build: batches, drain", 0, bulk(own, system.Before)},
		{"three nodes, likewise", 0, bulk(system.Replicas, system.ReplicasBefore)},
	}
}

// ClusterCells returns what the section on clusters shows. It includes cells whose system cannot do the row.
func ClusterCells() []Cell {
	cells := cellsOf(furtherTargets())
	for _, l := range clusterLines {
		for _, sys := range clusterColumns {
			cells = append(cells, Cell{l.row, l.systemIn(sys)})
		}
	}
	return cells
}

// cluster writes the replicated table. The manual gets it without the targets, and has its own table for one node.
func (f *File) cluster(w io.Writer, withTargets bool) {
	var lines [][]string
	for _, l := range clusterLines {
		line := []string{l.title}
		for _, sys := range clusterColumns {
			line = append(line, f.text(l.row, l.systemIn(sys), l.figure))
		}
		if withTargets {
			line = append(line, l.verdict(f)...)
		} else {
			line = slices.Delete(line, 1, 2)
		}
		lines = append(lines, line)
	}
	if !withTargets {
		markdown(w, []string{"", "Switchyard", "NATS JetStream", "RabbitMQ"}, lines)
		return
	}
	head := []string{"", "one node", "three nodes", "NATS, three", "RabbitMQ, three", "target for three", "reached", ""}
	markdown(w, head, lines)
	f.judge(w, furtherTargets())
}

// verdict returns the last three columns.
func (l clusterLine) verdict(f *File) []string {
	if l.limit == 0 {
		return make([]string, 3)
	}
	b := ratio(l.row, l.systemIn(system.Replicas), l.base, l.figure, l.limit)
	if l.base == "" {
		b.base = operand{}
	}
	columns := target{bounds: []bound{b}}.line(f)[1:]
	columns[0] += map[string]string{system.NATS3: " NATS", system.Switchyard: " one node"}[l.base]
	return columns
}

// costs writes what sizing a cluster needs.
func (f *File) costs(w io.Writer) {
	var lines [][]string
	for _, row := range scenario.Rows() {
		if !slices.Contains([]string{"add-64", "add-queues", "add-large", "tls-key", "add-unique", "add-full", "workers", "fleet", "fleet-full", "batch", "drain"}, row.Name) {
			continue
		}
		for _, s := range f.systems() {
			if _, ok := f.median(row.Name, s.Name, scenario.BusiestCPU); !ok {
				continue
			}
			line := []string{row.Title, s.Name}
			for _, figure := range []scenario.Figure{scenario.Rate, scenario.ServerCPU, scenario.BusiestCPU, scenario.DiskBytes, scenario.NetworkBytes} {
				line = append(line, f.text(row.Name, s.Name, figure))
			}
			lines = append(lines, line)
		}
	}
	if lines != nil {
		fmt.Fprint(w, "\n## CPU, disk and network per task\n")
	}
	markdown(w, []string{"", "", "rate", "CPU, all nodes", "busiest node", "written, all nodes", "between nodes"}, lines)
}
