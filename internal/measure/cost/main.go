// Command cost compares the working tree with a commit: the CPU time per task and the peak resident memory (without
// mapped files) of the server and of its clients, and the bytes that the server writes. For three nodes, the server's figures are their sums.
//
// `make cost` runs it. It needs Linux and the repository's history.
//
// Each scenario runs in pairs, each time on a new server, and the pairs alternate which side goes first. A machine's
// speed drifts, so the verdict comes from the ratios within pairs. The exit code is 1 if a figure rose by more than
// the tolerance in every pair.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
)

// scenario names a scenario of the load program. Its number of tasks keeps a run at about two seconds on two cores.
type scenario struct {
	name, title string
	tasks       int
}

var scenarios = []scenario{
	{"caller", "one caller", 4_000},
	{"adders", "64 adders", 30_000},
	{"workers", "8 producers, 64 workers", 10_000},
	{"batches", "batches of 1,000", 400_000},
	{"drain", "drain", 100_000},
	{"queues", "20,000 queues", 20_000},
	{"grpc", "gRPC, 64 adders", 20_000},
	{"http", "HTTP, 64 adders", 20_000},
	{"http-batches", "HTTP, batches of 1,000", 200_000},
	{"http-drain", "HTTP, drain in batches of 100", 100_000},
	{"caller-3", "three nodes, one caller", 1_500},
	{"adders-3", "three nodes, 64 adders", 15_000},
	{"workers-3", "three nodes, 8 producers, 64 workers", 3_000},
	{"batches-3", "three nodes, batches of 1,000", 150_000},
	{"drain-3", "three nodes, drain", 50_000},
	{"http-3", "three nodes, HTTP, 64 adders", 10_000},
	{"full-adders", "full tasks, 64 adders", 15_000},
	{"full-workers", "full tasks, 8 producers, 64 workers", 5_000},
	{"full-batches", "full tasks, batches of 1,000", 60_000},
	{"full-drain", "full tasks, drain", 30_000},
	{"full-adders-3", "three nodes, full tasks, 64 adders", 8_000},
	{"full-workers-3", "three nodes, full tasks, 8 producers, 64 workers", 2_000},
	{"full-batches-3", "three nodes, full tasks, batches of 1,000", 30_000},
	{"full-drain-3", "three nodes, full tasks, drain", 15_000},
	{"drain-history-3", "three nodes, history, drain", 50_000},
	{"full-drain-history-3", "three nodes, history, full tasks, drain", 15_000},
	{"batches-8k-history-3", "three nodes, history, 8 KB, batches of 100", 20_000},
	{"drain-8k-history-3", "three nodes, history, 8 KB, drain", 20_000},
	{"full-drain-8k-history-3", "three nodes, history, 8 KB, full tasks, drain", 15_000},
}

// These parts of a scenario's name are not for the load program.
const (
	large      = "-8k"
	history    = "-history"
	threeNodes = "-3"
)

func (s scenario) has(part string) bool { return strings.Contains(s.name, part) }

func (s scenario) payloadBytes() int {
	if s.has(large) {
		return 8 << 10
	}
	return 256
}

// full reports whether the tasks have keys, unique values, fairness keys and results.
func (s scenario) full() bool { return strings.HasPrefix(s.name, "full-") }

// load returns the load program's name for the scenario, and the number of nodes.
func (s scenario) load() (name string, nodes int) {
	name = strings.NewReplacer(large, "", history, "", threeNodes, "").Replace(s.name)
	if s.has(threeNodes) {
		return name, 3
	}
	return name, 1
}

func main() {
	log.SetFlags(0)
	base := flag.String("base", "HEAD", "the commit to compare with")
	pairs := flag.Int("pairs", 5, "pairs of runs for each scenario")
	var names []string
	for _, s := range scenarios {
		names = append(names, s.name)
	}
	only := flag.String("only", "", "comma-separated scenarios: "+strings.Join(names, ", ")+" (default all)")
	scale := flag.Int("scale", 1, "multiplies the number of tasks, so that it matters less whether a flush falls into a run")
	tolerance := flag.Float64("tolerance", 0.03, "the rise that every pair must exceed to count")
	asJSON := flag.Bool("json", false, "print JSON")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	figures, err := compare(ctx, *base, *only, *pairs, *scale, *tolerance)
	if err != nil {
		log.Fatal(err)
	}
	if *asJSON {
		err = json.NewEncoder(os.Stdout).Encode(figures)
	} else {
		err = printTable(os.Stdout, *base, figures)
	}
	if err != nil {
		log.Fatal(err)
	}
	if slices.ContainsFunc(figures, func(f figure) bool { return f.Rose }) {
		log.Fatalf("the cost rose against %s", *base)
	}
}

func compare(ctx context.Context, base, only string, pairs, scale int, tolerance float64) ([]figure, error) {
	if pairs < 1 || scale < 1 {
		return nil, errors.New("-pairs and -scale must be at least 1")
	}
	commit, err := resolve(ctx, base)
	if err != nil {
		return nil, err
	}
	withFull, err := hasFullTasks(ctx, commit)
	if err != nil {
		return nil, err
	}
	if !withFull {
		log.Printf("%s is too old for full tasks", base)
	}
	chosen, err := choose(only, withFull)
	if err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp("", "switchyard-cost-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	log.Printf("building %s and the working tree", base)
	sides, err := build(ctx, commit, scratch, withFull)
	if err != nil {
		return nil, err
	}
	var figures []figure
	for _, s := range chosen {
		s.tasks *= scale
		samples := make([][2]sample, pairs)
		for i := range samples {
			log.Printf("%s: pair %d of %d", s.title, i+1, pairs)
			for _, side := range [2]int{i % 2, 1 - i%2} {
				if samples[i][side], err = sides[side].measure(ctx, s, scratch); err != nil {
					return nil, fmt.Errorf("%s: %w", s.title, err)
				}
			}
		}
		figures = append(figures, summarize(s.title, samples, tolerance)...)
	}
	return figures, nil
}

func choose(names string, withFull bool) ([]scenario, error) {
	if names == "" {
		return slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return s.full() && !withFull }), nil
	}
	var chosen []scenario
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown scenario %q; -h lists them", name)
		}
		if scenarios[i].full() && !withFull {
			return nil, fmt.Errorf("%s needs a base that includes release %s", name, firstWithFullTasks)
		}
		chosen = append(chosen, scenarios[i])
	}
	return chosen, nil
}
