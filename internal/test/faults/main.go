//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

func main() {
	if addresses := os.Getenv(workerVariable); addresses != "" {
		log.Fatal(workOnPipelines(addresses))
	}
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "faults [flags] [SCENARIO[:VARIANT]…]")
		for _, s := range scenarios {
			fmt.Fprintf(os.Stderr, "  %-10s %s\n", s.name, s.what)
			if len(s.variants) > 0 {
				fmt.Fprintf(os.Stderr, "  %-10s   %s\n", "", strings.Join(s.variants, ", "))
			}
		}
		fmt.Fprintln(os.Stderr, "faults -shop LANGUAGES [flags] [none|calm|week|cluster|FAULT[,FAULT…]…]")
		for _, f := range shopFaults {
			fmt.Fprintf(os.Stderr, "  %-12s %s\n", f.name, f.what)
		}
		flag.PrintDefaults()
	}
	var o options
	flag.Uint64Var(&o.seed, "seed", 1, "seed of the first run; each further run has the next one")
	flag.StringVar(&o.engine, "engine", onRaft, "where the replica sets are: raft, postgres, or pgbouncer for PostgreSQL behind PgBouncer")
	flag.StringVar(&o.placement, "placement", placement.ByMaster, "who owns the partitions: master or ring; scenarios with releases ignore it")
	flag.IntVar(&o.runs, "runs", 1, "runs of each scenario")
	flag.IntVar(&o.beside, "beside", 1, "how many clusters run side by side")
	flag.DurationVar(&o.lasts, "time", 12*time.Second, "how long there are faults in a run")
	flag.DurationVar(&o.soon, "deliver", 10*time.Second, "how soon after healing every acknowledged task must have been delivered; more for a busy machine")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "where runs have their directories; those of failures are kept")
	flag.StringVar(&o.source, "source", "", "build the program from this checkout; empty: from the one that has the working directory")
	flag.StringVar(&o.program, "program", "", "the built program, for scenarios that need no special one; empty: it is built")
	flag.BoolVar(&o.keep, "keep", false, "keep the directories of all runs")
	flag.BoolVar(&o.verbose, "v", false, "print what is done")
	flag.IntVar(&o.schedules, "schedules", 0, "instead of scenarios, let so many schedules fire every minute for -time, with a kill every minute")
	mutants := flag.Bool("mutants", false, "put known faults back, one at a time, and tell whether they are caught; with an argument only those whose names begin so")
	fromHistory := flag.Bool("releases", false, "if no scenario is named, run each variant of those that build releases from git history, and not the others")
	flag.StringVar(&o.shop.languages, "shop", "", "instead of scenarios, run and audit examples/shop in these `languages`: django,typescript,go or all")
	flag.StringVar(&o.shop.release, "release", "", "with -shop: take the nodes, the relay and push from this released `commit`")
	flag.BoolVar(&o.shop.json, "json", false, "with -shop: print a line of JSON for each run")
	flag.StringVar(&o.assistant, "assistant", "", "instead of scenarios, run and audit examples/assistant with these `recipes`: current, or 04c242f4, which must fail")
	flag.BoolVar(&o.quotas, "quotas", false, "with -assistant: run a backlog against the provider's quotas, through a change of master and an outage")
	flag.BoolVar(&o.erase, "erase", false, "with -assistant: turn encryption off, erase a tenant while the master is killed, and search for what is left")
	flag.Parse()

	wanted := flag.Args()
	do := o.run
	mounts := false
	switch {
	case *mutants:
		do = o.catch
		mounts = true
	case o.schedules > 0:
		do = o.fire
	case o.assistant != "":
		do = o.runAssistants
	case o.shop.languages != "":
		if len(wanted) == 0 {
			wanted = []string{"week"}
		}
		do = o.runShops
		mounts = o.shopNeedsMounts(wanted)
	default:
		if len(wanted) == 0 {
			wanted = unnamed(*fromHistory, o.engine)
		}
		mounts = needMounts(wanted)
	}
	if mounts {
		code, done, err := withMounts()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
		if done {
			os.Exit(code)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	right, err := do(ctx, os.Stdout, wanted)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if !right {
		os.Exit(1)
	}
}

// needMounts tells whether one of the wanted scenarios mounts file systems.
func needMounts(wanted []string) bool {
	return slices.ContainsFunc(scenarios, func(s scenario) bool {
		return s.mounts && slices.ContainsFunc(wanted, func(w string) bool { name, _, _ := strings.Cut(w, ":"); return name == s.name })
	})
}

// options are what the command is asked for.
type options struct {
	seed            uint64
	engine          string
	placement       string
	runs, beside    int
	schedules       int
	lasts           time.Duration
	soon            time.Duration // after healing every acknowledged task must have been delivered
	dir             string
	source, program string
	keep, verbose   bool
	shop            shopOptions
	assistant       string
	erase, quotas   bool
}

// builder makes the programs that the runs need, in a directory that clean removes.
func (o options) builder() (b *builder, clean func(), err error) {
	if o.source == "" {
		if o.source, err = harness.Root(); err != nil {
			return nil, nil, err
		}
	}
	dir, err := os.MkdirTemp("", "faults-programs-")
	if err != nil {
		return nil, nil, err
	}
	b = &builder{source: o.source, dir: dir, built: map[string]string{}}
	if o.program != "" {
		b.built[asItIs] = o.program
	}
	return b, func() { _ = os.RemoveAll(dir) }, nil // what stays behind does no harm
}

// run runs scenarios, and tells of each run in a line.
func (o options) run(ctx context.Context, out io.Writer, wanted []string) (right bool, err error) {
	if !slices.Contains([]string{onRaft, onPostgres, onPgBouncer}, o.engine) {
		return false, fmt.Errorf("there is no engine %q; -h lists them", o.engine)
	}
	if o.placement != placement.ByMaster && o.placement != placement.ByRing {
		return false, fmt.Errorf("there is no placement %q; -h lists them", o.placement)
	}
	for _, name := range wanted {
		if s, _, ok := find(name); !ok {
			return false, fmt.Errorf("there is no scenario %q; -h lists them", name)
		} else if s.needs == raftEngine && o.engine != onRaft {
			return false, fmt.Errorf("scenario %q runs only on Raft", name)
		}
	}
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	var group errgroup.Group
	group.SetLimit(o.beside)
	results := make([]*result, o.runs*len(wanted))
	out = &sharedWriter{out: out}
	for i := range results {
		s, variant, _ := find(wanted[i%len(wanted)])
		program, err := b.build(s.steered, asItIs)
		if err == nil && s.releases {
			err = buildReleases(ctx)
		}
		if err != nil {
			return false, errors.Join(err, group.Wait())
		}
		group.Go(func() (err error) {
			if ctx.Err() == nil {
				results[i], err = o.once(ctx, out, program, s, variant, o.seed+uint64(i/len(wanted)))
			}
			return err
		})
	}
	err = errors.Join(group.Wait(), ctx.Err())
	results = slices.DeleteFunc(results, func(res *result) bool { return res == nil })
	if len(results) > 0 {
		fmt.Fprintf(out, "\n%s", table(results))
	}
	return !slices.ContainsFunc(results, func(res *result) bool { return !res.right() }), err
}

// sharedWriter is written to by several runs, each time a whole text.
type sharedWriter struct {
	mu  sync.Mutex
	out io.Writer
}

func (w *sharedWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(b)
}

// once does one run and tells of it. The result is nil when the run was ended before its time.
func (o options) once(ctx context.Context, out io.Writer, program string, s scenario, chosen string, seed uint64) (*result, error) {
	variant := s.variantOf(chosen, seed)
	name := s.name
	if variant != "" {
		name += ":" + variant
	}
	dir, err := os.MkdirTemp(o.dir, fmt.Sprintf("faults-%s-%d-", s.name, seed))
	if err != nil {
		return nil, err
	}
	verbose := io.Discard
	if o.verbose {
		verbose = out
	}
	res := o.perform(ctx, s, variant, seed, program, dir, verbose)
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%s was ended; its directory is %s", name, dir)
	}
	text := fmt.Sprintf("%-16s seed %-4d %v\n", name, seed, res)
	if !res.right() {
		text += res.explain() + fmt.Sprintf("    kept: %s; again: make chaos SCENARIO=%s SEED=%d ENGINE=%s PLACEMENT=%s\n", dir, name, seed, o.engine, o.placement)
	} else if !o.keep {
		err = os.RemoveAll(dir)
	}
	fmt.Fprint(out, text)
	return res, err
}
