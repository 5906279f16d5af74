// Command bench runs the same work on Switchyard and on other task queues, and
// prints what each of them managed. See README.md.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/switchyard-dev/switchyard/bench/internal/report"
	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/slowsync"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

const usage = `usage: bench COMMAND [FLAGS]

  run            measure everything, or some --rows on some --systems
  table FILE     print the tables of a file of results, or publish them --into a page
  disk [DIR]     measure fdatasync: p50 and p99 in microseconds

systems: %s
rows:    %s

bench run -h and bench table -h list the flags.
`

func main() {
	if slowsync.Main(os.Args) {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// The load makes much short-lived garbage; the same for all systems.
	debug.SetGCPercent(400)
	err := command(ctx, os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string) error {
	if len(args) == 0 {
		fmt.Fprintf(os.Stderr, usage, strings.Join(system.Names(), ", "), strings.Join(scenario.Names(), ", "))
		return errors.New("no command")
	}
	switch args[0] {
	case "run":
		return run(ctx, args[1:])
	case "table":
		return table(args[1:])
	case "disk":
		dir := dataDir()
		if len(args) > 1 {
			dir = args[1]
		}
		d, err := report.MeasureDisk(dir)
		if err == nil {
			fmt.Println(d.P50, d.P99)
		}
		return err
	case "help", "-h", "--help":
		fmt.Printf(usage, strings.Join(system.Names(), ", "), strings.Join(scenario.Names(), ", "))
		return nil
	}
	return fmt.Errorf("no command %q", args[0])
}

func table(args []string) error {
	f := flag.NewFlagSet("bench table FILE", flag.ContinueOnError)
	into := f.String("into", "", "put a summary between the marks of this `page`, the plot into img beside its folder, and all tables beside FILE")
	plot := f.String("plot", "", "write the plot to this SVG `file`")
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() != 1 {
		return errors.New("table takes one file of results")
	}
	results, err := report.Read(f.Arg(0))
	if err != nil {
		return err
	}
	if *plot != "" {
		var b bytes.Buffer
		results.Plot(&b)
		if err := os.WriteFile(*plot, b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	if *into == "" {
		results.Tables(os.Stdout)
		return nil
	}
	return results.Publish(*into, strings.TrimSuffix(f.Arg(0), ".json")+".md")
}

// dataDir is where servers keep their data: on a disk, unlike /tmp at times.
func dataDir() string {
	if dir := os.Getenv("BENCH_DIR"); dir != "" {
		return dir
	}
	return "/var/tmp"
}
