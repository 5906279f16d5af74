package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// clusterColumns are the systems of the replicated table.
var clusterColumns = []string{system.Replicas, system.NATS3, system.NATS3Leader, system.RabbitMQ3}

// clusterLine is a line of that table.
type clusterLine struct {
	title, row string
	figure     scenario.Figure
}

var clusterLines = []clusterLine{
	{"64 adders", "add-64", scenario.Rate},
	{"8 producers, 8 workers of 8 handlers", "workers", scenario.Rate},
	{"drain, 64 workers", "drain", scenario.Rate},
	{"64 adders, 8 KB", "add-8k", scenario.Rate},
	{"drain, 8 KB", "drain-8k", scenario.Rate},
	{"64 adders, TLS; Switchyard by HTTP with an API key", "tls-key", scenario.Rate},
	{"64 adders, unique values or message IDs", "add-unique", scenario.Rate},
	{"servers' CPU per add", "add-64", scenario.ServerCPU},
	{"one caller, p50", "add-1", scenario.P50},
	{"add to handler at 500/s, p50", "handler", scenario.P50},
	{"the same, p99", "handler", scenario.P99},
	{"idle and empty, share of a core", "idle", scenario.IdleCPU},
	{"64 adders, 1 ms between nodes", "delay", scenario.Rate},
}

// systemIn returns the system that the line shows in a column.
func (l clusterLine) systemIn(column string) string {
	if l.row == "tls-key" && column == system.Replicas {
		return system.ReplicasHTTP
	}
	return column
}

// ClusterCells returns what the section on clusters shows. It includes cells whose system cannot do the row.
func ClusterCells() (cells []Cell) {
	for _, l := range clusterLines {
		for _, sys := range clusterColumns {
			cells = append(cells, Cell{l.row, l.systemIn(sys)})
		}
	}
	return cells
}

// cluster writes the replicated table.
func (f *File) cluster(w io.Writer) {
	var lines [][]string
	for _, l := range clusterLines {
		line := []string{l.title}
		for _, sys := range clusterColumns {
			line = append(line, f.text(l.row, l.systemIn(sys), l.figure))
		}
		lines = append(lines, line)
	}
	markdown(w, []string{"", "Switchyard", "NATS JetStream", "NATS, all clients at its leader", "RabbitMQ"}, lines)
}

var costRows = []string{
	"add-64", "add-queues", "add-8k", "add-large", "tls-key", "add-unique", "add-full", "workers", "fleet", "fleet-full", "batch",
	"drain", "drain-8k", "drain-full", "drain-full-8k",
}

// costs writes what sizing a cluster needs.
func (f *File) costs(w io.Writer) {
	var lines [][]string
	for _, row := range scenario.Rows() {
		if !slices.Contains(costRows, row.Name) {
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
