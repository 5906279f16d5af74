//go:build linux

package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"
)

var (
	program  = flag.String("program", "bin/switchyard", "the built program")
	duration = flag.Duration("duration", 10*time.Minute, "how long import, pauses and busy each run")
	backlog  = flag.Int("backlog", 10_000_000, "how many tasks import adds before it deletes their queue and goes on, to bound the disk space")
	rounds   = flag.Int("rounds", 10, "how many masters kill and silence each replace")
	postgres = flag.String("postgres", "", "URL of an empty database, to run one scenario on PostgreSQL")
)

// A scenario returns its figures.
type scenario func(context.Context, *cluster) (string, error)

var scenarios = map[string]scenario{
	"import":  withoutElections(bulkImport),
	"pauses":  withoutElections(produce, work, pauseNodes),
	"busy":    withoutElections(produce, work, occupyCores),
	"kill":    failovers(syscall.SIGKILL),
	"silence": failovers(syscall.SIGSTOP),
}

func main() {
	flag.Parse()
	names := flag.Args()
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(scenarios))
	}
	for _, name := range names {
		if scenarios[name] == nil {
			log.Fatalf("there is no scenario %q", name)
		}
		figures, err := run(context.Background(), scenarios[name])
		if err != nil {
			log.Fatalf("%s: %v", name, err)
		}
		fmt.Printf("%s: %s\n", name, figures)
	}
}

// run gives a scenario a new cluster, and shows the ends of its logs after a failure.
func run(ctx context.Context, s scenario) (string, error) {
	dir, err := os.MkdirTemp("", "masterbench")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	c := &cluster{dir: dir}
	defer c.stop()
	if err := c.start(ctx); err != nil {
		return "", err
	}
	figures, err := s(ctx, c)
	if err != nil {
		for _, n := range c.nodes {
			fmt.Fprintln(os.Stderr, n.Tail())
		}
	}
	return figures, err
}
