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

// The marks between which Publish puts the summary.
const (
	beginMark = "<!-- results begin -->\n"
	endMark   = "<!-- results end -->"
)

// plotFile is relative to the page.
const plotFile = "img/bench-connections.svg"

// Publish replaces what stands between the marks of a page by a summary. It writes
// what the summary links to: the plot, in img beside the page, and the full tables.
func (f *File) Publish(page, tables string) error {
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	head, rest, ok := bytes.Cut(old, []byte(beginMark))
	_, tail, ok2 := bytes.Cut(rest, []byte(endMark))
	if !ok || !ok2 {
		return fmt.Errorf("%s lacks the marks %q and %q", page, strings.TrimSpace(beginMark), endMark)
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
	plot := filepath.Join(dir, plotFile)
	if err := os.MkdirAll(filepath.Dir(plot), 0o755); err != nil {
		return err
	}
	return errors.Join(writeFile(plot, f.Plot), writeFile(tables, f.Tables), writeFile(page, func(w io.Writer) {
		fmt.Fprintf(w, "%s%s\n", head, beginMark)
		f.summary(w, link)
		fmt.Fprintf(w, "\n%s%s", endMark, tail)
	}))
}

func writeFile(path string, write func(io.Writer)) error {
	var b bytes.Buffer
	write(&b)
	return os.WriteFile(path, b.Bytes(), 0o644)
}

// summary must stay short, because the manual has a word limit.
func (f *File) summary(w io.Writer, tables string) {
	fmt.Fprintf(w, "![Adds per second by connections](%s)\n\n", plotFile)
	fmt.Fprintf(w, "%s, %d cores, fdatasync %s. Bold peers are ahead. [All results](%s).\n",
		f.Started.UTC().Format("2006-01-02"), f.Machine.Cores, duration(f.Disk.P50), tables)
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
	f.judge(w, targets())
}

// brief is text with one unit for all figures, if they have the same.
func (f *File) brief(row scenario.Row, sys string) string {
	text := f.text(row.Name, sys, row.Figures...)
	unit := text[strings.LastIndex(text, " ")+1:]
	return strings.ReplaceAll(text, " "+unit+" / ", "/")
}
