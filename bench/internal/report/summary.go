package report

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// plotFile is relative to the page.
const plotFile = "../img/bench-connections.svg"

// Publish fills the parts of a page that the file has results for: "results" with a summary, and "cluster" with the
// replicated table. It writes what they link to: the plot, in img beside the page's folder, and the full tables.
func (f *File) Publish(page, tables string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Dir(page))
	if err != nil {
		return err
	}
	if tables, err = filepath.Abs(tables); err != nil {
		return err
	}
	link, err := filepath.Rel(dir, tables)
	if err != nil {
		return err
	}
	if f.ClusterOnly || slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.System == system.NATS3 }) {
		text, err = fill(text, "cluster", func(w io.Writer) {
			fmt.Fprintf(w, "%s RabbitMQ does not confirm completions. [All results](%s).\n", f.origin(), link)
			f.cluster(w)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", page, err)
		}
	}
	if !f.ClusterOnly {
		if text, err = fill(text, "results", func(w io.Writer) { f.summary(w, link) }); err != nil {
			return fmt.Errorf("%s: %w", page, err)
		}
		plot := filepath.Join(dir, plotFile)
		if err := errors.Join(os.MkdirAll(filepath.Dir(plot), 0o755), writeFile(plot, f.Plot)); err != nil {
			return err
		}
	}
	return errors.Join(writeFile(tables, f.Tables), os.WriteFile(page, text, 0o644))
}

// fill replaces what stands between the marks of a part.
func fill(text []byte, part string, write func(io.Writer)) ([]byte, error) {
	begin := "<!-- " + part + " begin -->"
	end := "<!-- " + part + " end -->"
	head, rest, _ := bytes.Cut(text, []byte(begin))
	_, tail, ok := bytes.Cut(rest, []byte(end))
	if !ok {
		return nil, fmt.Errorf("the marks %q and %q are missing", begin, end)
	}
	var b bytes.Buffer
	write(&b)
	return fmt.Appendf(nil, "%s%s\n\n%s\n%s%s", head, begin, &b, end, tail), nil
}

func (f *File) origin() string {
	return fmt.Sprintf("%s, %d cores, fdatasync %s.", f.Started.UTC().Format("2006-01-02"), f.Machine.Cores, duration(f.Disk.P50))
}

func writeFile(path string, write func(io.Writer)) error {
	var b bytes.Buffer
	write(&b)
	return os.WriteFile(path, b.Bytes(), 0o644)
}

// summary must stay short, because the manual has a word limit.
func (f *File) summary(w io.Writer, tables string) {
	fmt.Fprintf(w, "![Adds per second by connections](%s)\n\n", plotFile)
	fmt.Fprintf(w, "%s Bold peers are ahead. [All results](%s).\n", f.origin(), tables)
	var lines [][]string
	for _, row := range scenario.Rows() {
		peers := f.peers(row.Name, row.Figures[0])
		if len(peers) == 0 {
			continue
		}
		// One that is ahead only in a later figure must not hide behind the best.
		peer := peers[max(slices.IndexFunc(peers, func(p string) bool { return f.ahead(row, p) }), 0)]
		best := peer + " " + f.brief(row, peer)
		if f.ahead(row, peer) {
			best = "**" + best + "**"
		}
		lines = append(lines, []string{strings.ReplaceAll(row.Title, " / ", "/"), f.brief(row, system.Switchyard), best})
	}
	markdown(w, []string{"", "Switchyard", "best peer"}, lines)
	cpu := func(sys string) string { return f.text("add-64", sys, scenario.ServerCPU, scenario.ClientCPU) }
	fmt.Fprintf(w, "\nRabbitMQ does not confirm completions. Server / client CPU per add with 64 connections: Switchyard %s, asynq %s, floor %s.\n",
		cpu(system.Switchyard), cpu(system.Asynq), cpu(system.Floor))
}

// brief is text with one unit for all figures, if they have the same.
func (f *File) brief(row scenario.Row, sys string) string {
	text := f.text(row.Name, sys, row.Figures...)
	unit := text[strings.LastIndex(text, " ")+1:]
	return strings.ReplaceAll(text, " "+unit+" / ", "/")
}
