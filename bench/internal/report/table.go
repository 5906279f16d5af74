package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

const nothing = "–"

// text writes the medians of some figures.
func (f *File) text(row, sys string, figures ...scenario.Figure) string {
	if f.failed(row, sys) {
		return "failed"
	}
	var parts []string
	for _, figure := range figures {
		if v, ok := f.median(row, sys, figure); ok {
			parts = append(parts, Format(figure, v))
		}
	}
	if parts == nil {
		return nothing
	}
	return strings.Join(parts, " / ")
}

// peers returns the single peers that have the figure, the best first.
func (f *File) peers(row string, figure scenario.Figure) (names []string) {
	values := map[string]float64{}
	for _, s := range system.All() {
		if v, ok := f.median(row, s.Name, figure); ok && s.Peer && !s.Replicated {
			values[s.Name] = v
			at := slices.IndexFunc(names, func(other string) bool { return better(figure, v, values[other]) })
			if at < 0 {
				at = len(names)
			}
			names = slices.Insert(names, at, s.Name)
		}
	}
	return names
}

// ahead reports whether a peer beats as many nodes of Switchyard in any figure of the row.
func (f *File) ahead(row scenario.Row, peer string) bool {
	rival := system.Switchyard
	if s, _ := system.Get(peer); s.Replicated {
		rival = system.Replicas
	}
	return slices.ContainsFunc(row.Figures, func(figure scenario.Figure) bool {
		own, ok := f.median(row.Name, rival, figure)
		other, ok2 := f.median(row.Name, peer, figure)
		return ok && ok2 && better(figure, other, own)
	})
}

// systems returns those that were measured.
func (f *File) systems() []system.System {
	return slices.DeleteFunc(system.All(), func(s system.System) bool {
		return !slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.System == s.Name })
	})
}

// Tables writes all that the file has, as Markdown.
func (f *File) Tables(w io.Writer) {
	m := f.Machine
	fmt.Fprintf(w, "# Results of %s\n\n%s, %d cores, %.0f GB, Linux %s, %s, %s. fdatasync p50 %s, p99 %s",
		f.Started.UTC().Format("2006-01-02"), m.CPU, m.Cores, m.MemoryGB, m.Kernel, m.Disk, m.Go, duration(f.Disk.P50), duration(f.Disk.P99))
	if f.SlowedDisk != nil {
		fmt.Fprintf(w, "; slowed: p50 %s, p99 %s", duration(f.SlowedDisk.P50), duration(f.SlowedDisk.P99))
	}
	fmt.Fprint(w, ". Medians of the rounds.\n")
	fmt.Fprint(w, "\n## All systems\n\nA peer is bold where it is ahead of as many nodes of Switchyard. RabbitMQ does not confirm completions.\n")
	f.grid(w, func(row scenario.Row, s system.System) string {
		text := f.text(row.Name, s.Name, row.Figures...)
		if s.Peer && f.ahead(row, s.Name) {
			return "**" + text + "**"
		}
		return text
	})
	fmt.Fprint(w, "\n## CPU time per task, server / client\n")
	f.grid(w, func(row scenario.Row, s system.System) string {
		if _, ok := f.median(row.Name, s.Name, scenario.ServerCPU); !ok {
			return nothing
		}
		return f.text(row.Name, s.Name, scenario.ServerCPU, scenario.ClientCPU)
	})
	f.costs(w)
	if !f.ClusterOnly {
		fmt.Fprint(w, "\n## Growth\n")
	}
	f.growth(w, []string{"queues", "more-queues"}, []string{"queues", "new queues", "memory", "idle CPU", "first page of the list", "of the console"},
		scenario.Size, scenario.Rate, scenario.ResidentMB, scenario.IdleCPU, scenario.ListPage, scenario.ConsolePage)
	f.growth(w, []string{"restart"}, []string{"tasks", "restart to first add", "with a tenth of the tasks"},
		scenario.Size, scenario.RestartLarge, scenario.RestartSmall)
	f.fullTasks(w)
	f.postgres(w)
	fmt.Fprint(w, "\n## Versions and settings\n")
	f.versions(w)
	f.notes(w)
}

// grid writes a table of the rows and systems that have something to show.
func (f *File) grid(w io.Writer, cell func(scenario.Row, system.System) string) {
	header, systems := []string{""}, f.systems()
	for _, s := range systems {
		header = append(header, s.Name)
	}
	var lines [][]string
	for _, row := range scenario.Rows() {
		line := []string{row.Title}
		for _, s := range systems {
			line = append(line, cell(row, s))
		}
		if row.Compares() && slices.ContainsFunc(line[1:], func(s string) bool { return s != nothing }) {
			lines = append(lines, line)
		}
	}
	markdown(w, header, lines)
}

func (f *File) growth(w io.Writer, rows, header []string, figures ...scenario.Figure) {
	var lines [][]string
	for _, row := range rows {
		for _, s := range f.systems() {
			line := []string{s.Name}
			for _, figure := range figures {
				line = append(line, f.text(row, s.Name, figure))
			}
			if line[1] != nothing {
				lines = append(lines, line)
			}
		}
	}
	markdown(w, append([]string{""}, header...), lines)
}

func (f *File) versions(w io.Writer) {
	var lines [][]string
	for _, s := range f.systems() {
		var versions []string
		for _, m := range f.Measurements {
			if m.System == s.Name && m.Version != "" && !slices.Contains(versions, m.Version) {
				versions = append(versions, m.Version)
			}
		}
		lines = append(lines, []string{s.Name, strings.Join(versions, "; "), f.Settings[s.Name]})
	}
	markdown(w, []string{"", "version", "settings"}, lines)
}

func (f *File) notes(w io.Writer) {
	var notes []string
	for _, m := range f.Measurements {
		note := func(text string) {
			notes = append(notes, fmt.Sprintf("- %s, %s: %s\n", m.Row, m.System, strings.Join(strings.Fields(text), " ")))
		}
		if m.Error != "" {
			note("failed: " + m.Error)
		}
		if m.Note != "" {
			note(m.Note)
		}
		if m.Disturbed() && f.counts(m) {
			note(fmt.Sprintf("the host took %.0f %% of the CPU time", m.Stolen))
		}
		if n := m.Figures[scenario.Duplicates]; n > 0 {
			note(count(n) + " tasks were handled again")
		}
	}
	if slices.Sort(notes); notes != nil {
		fmt.Fprint(w, "\n## Notes\n\n", strings.Join(slices.Compact(notes), ""))
	}
}
