// Features measures what encryption costs and what a batch handler gains, in each SDK. bench/README.md has the method.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

var (
	program   = flag.String("switchyard", "bin/switchyard", "the program to measure")
	languages = flag.String("languages", "go,python,typescript", "the SDKs to measure")
	rows      = flag.String("rows", "adds,completions,inserts", "what to measure")
	rounds    = flag.Int("rounds", 3, "the number of rounds")
	parent    = flag.String("dir", "/var/tmp", "where the servers keep their data")
)

// A variant is one side of a comparison. Without a backlog, it measures adds.
type variant struct {
	kind, keys string
	backlog    int64
}

var key = "k1:" + strings.Repeat("A", 43) + "="

var comparisons = map[string][2]variant{
	"adds":        {{"empty", "", 0}, {"empty", key, 0}},
	"completions": {{"empty", "", 60_000}, {"empty", key, 60_000}},
	"inserts":     {{"single", "", 15_000}, {"batch", "", 60_000}},
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	run := compareAll
	if flag.NArg() > 0 {
		run = runClient
	}
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func compareAll(ctx context.Context) error {
	db, err := pgtest.Start(*parent)
	if err != nil {
		return err
	}
	defer db.Close()
	for language := range strings.SplitSeq(*languages, ",") {
		for row := range strings.SplitSeq(*rows, ",") {
			if err := compare(ctx, db.URL(), language, row); err != nil {
				return fmt.Errorf("%s, %s: %w", language, row, err)
			}
		}
	}
	return nil
}

func compare(ctx context.Context, database, language, row string) error {
	variants, known := comparisons[row]
	if !known || commands[language] == nil || *rounds < 1 {
		return errors.New("there is no such measurement")
	}
	var rates [2][]float64
	for range *rounds {
		for i, v := range variants {
			rate, err := measure(ctx, database, language, v)
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], rate)
		}
	}
	without := slices.Sorted(slices.Values(rates[0]))[*rounds/2]
	with := slices.Sorted(slices.Values(rates[1]))[*rounds/2]
	fmt.Printf("%s, %s: %.0f/s without, %.0f/s with, %.2f×; rounds %.0f\n", language, row, without, with, with/without, rates)
	return nil
}

// commands start the clients. Each takes one more argument: add, fill or work.
var commands = map[string][]string{
	"go":         {os.Args[0]},
	"python":     {"../sdk/python/.venv/bin/python", "features/client.py"},
	"typescript": {"node", "typescript/features.js"},
}

// measure returns the rate of a variant on a fresh server.
func measure(ctx context.Context, database, language string, v variant) (float64, error) {
	dir, err := os.MkdirTemp(*parent, "features")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	path, err := filepath.Abs(*program)
	if err != nil {
		return 0, err
	}
	node, err := harness.NewNode(path, dir, "dev")
	if err != nil {
		return 0, err
	}
	defer node.Close()
	if err := errors.Join(node.Start(ctx), pgtest.Exec(database, "DROP TABLE IF EXISTS events", "CREATE TABLE events (text text)")); err != nil {
		return 0, err
	}
	if _, err := node.Run(ctx, "queue", "create", queue, "--keep-completed", "0"); err != nil {
		return 0, err
	}
	client := func(role string) *exec.Cmd {
		line := append(slices.Clone(commands[language]), role)
		cmd := harness.Command(ctx, line[0], line[1:]...)
		// Python warns if the path of its environment is not in the shortest form.
		if path, err := filepath.Abs(cmd.Path); err == nil {
			cmd.Path = path
			cmd.Args[0] = path
		}
		cmd.Env = append(cmd.Env, "SWITCHYARD_ADDRESS="+node.Addr, "DATABASE_URL="+database, "KEYS="+v.keys, "KIND="+v.kind, fmt.Sprint("TASKS=", v.backlog))
		return cmd
	}
	role := "add"
	if v.backlog > 0 {
		role = "work"
		if _, err := harness.Output(client("fill")); err != nil {
			return 0, err
		}
	}
	process, err := harness.Spawn(client(role), filepath.Join(dir, "client.log"))
	if err != nil {
		return 0, err
	}
	defer process.Kill()
	rate, err := watch(ctx, node.Addr, v.backlog)
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, process.Tail())
	}
	return rate, nil
}

// watch returns how fast the number of unfinished tasks changes, by the server's count. It leaves out the start and the end.
func watch(ctx context.Context, address string, backlog int64) (float64, error) {
	const adds = 30_000
	client, err := switchyard.Dial(address)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	total := cmp.Or(backlog, adds)
	var began time.Time
	var first int64
	for {
		d, err := client.Queues().Describe(ctx, queue)
		if err != nil {
			return 0, err
		}
		unfinished := d.Counts.Ready + d.Counts.Leased + d.Counts.Retrying + d.Counts.Dead
		done := max(unfinished-backlog, backlog-unfinished)
		if began.IsZero() && done >= total/5 {
			began = time.Now()
			first = done
		} else if done >= total*9/10 {
			return float64(done-first) / time.Since(began).Seconds(), nil
		}
		time.Sleep(25 * time.Millisecond)
	}
}
