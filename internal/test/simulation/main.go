// Command simulation searches for faults by running whole clusters in virtual time. docs/design/reliability.md describes it, and
// make simulate runs it.
//
// Its packages:
//
//	patch, process   a runtime with seeded scheduling, and processes that can be paused
//	network, disk    TCP, UDP and files in memory, with their faults
//	plan             what a seed draws
//	world            the nodes, the clients, the faults and the judges
//	run, verdict     the program for one seed, and its result
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
)

type options struct {
	seed   uint64
	faults faultSet
	logs   bool
	repeat int
	// profiles is a directory, or empty.
	profiles string

	from   uint64
	budget budget
	jobs   int
	all    bool

	mutants bool
	timeout time.Duration
}

// errFound says that the output has reported a failure.
var errFound = errors.New("the simulation has failed")

func main() {
	var o options
	flag.Func("seed", "run only this `seed`, and print its timeline", func(text string) (err error) {
		if o.seed, err = strconv.ParseUint(text, 10, 64); err != nil || o.seed == 0 {
			return errors.New("a seed is a number from 1 up")
		}
		return nil
	})
	flag.Var(&o.faults, "faults", "with -seed: inject only the faults with these `numbers`, such as 3,4, or none")
	flag.BoolVar(&o.logs, "logs", false, "with -seed: include the logs of nodes and clients")
	flag.StringVar(&o.profiles, "profiles", "", "with -seed: write a CPU profile, and the stacks of all goroutines at the end, to this `directory`")
	flag.IntVar(&o.repeat, "repeat", 0, "with -seed: run it so many times, and count the runs that take the same course")
	flag.Uint64Var(&o.from, "from", uint64(time.Now().Unix())*1000, "the first seed of a search")
	flag.IntVar(&o.budget.seeds, "seeds", 0, "end the search after so many seeds")
	flag.Float64Var(&o.budget.hours, "hours", 0, "end the search after so many simulated hours")
	flag.Func("time", "end the search after this real `time`; 10m if nothing else ends it", func(text string) (err error) {
		if o.budget.time, err = time.ParseDuration(text); err != nil || o.budget.time <= 0 {
			return errors.New("a time is positive and has a unit, such as 90s or 1h")
		}
		return nil
	})
	flag.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0), "how many seeds run at once")
	flag.BoolVar(&o.all, "all", false, "list all failing seeds, instead of shrinking the first")
	flag.BoolVar(&o.mutants, "mutants", false, "put known faults back, and search for each or run -seed with one; arguments select those whose names begin so")
	flag.DurationVar(&o.timeout, "timeout", 10*time.Minute, "the real time after which a run counts as hung")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := o.do(ctx, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "simulation:", err)
		os.Exit(1)
	}
}

func (o options) check(args []string) error {
	planned := len(plan.Draw(o.seed).Faults)
	switch {
	case len(args) > 0 && !o.mutants:
		return fmt.Errorf("unexpected argument %q; see -h", args[0])
	case o.seed == 0 && (o.faults.chosen || o.logs || o.repeat > 0 || o.profiles != ""):
		return errors.New("-faults, -logs, -profiles and -repeat need -seed")
	case o.seed != 0 && (o.budget != budget{} || isSet("from")):
		return errors.New("-seed runs one seed, so it does not go with -from, -seeds, -hours or -time")
	case o.jobs < 1 || o.from == 0:
		return errors.New("-jobs and -from must be at least 1")
	case o.budget.hours < 0 || o.budget.seeds < 0 || o.repeat < 0:
		return errors.New("-hours, -seeds and -repeat must not be negative")
	case slices.ContainsFunc(o.faults.numbers, func(n int) bool { return n >= planned }):
		return fmt.Errorf("seed %d has only the faults 0 to %d", o.seed, planned-1)
	}
	return nil
}

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

func (o options) do(ctx context.Context, args []string) error {
	if err := o.check(args); err != nil {
		return err
	}
	if o.budget == (budget{}) {
		o.budget.time = 10 * time.Minute
	}
	dir, err := os.MkdirTemp("", "simulation-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if o.mutants {
		return o.runMutants(ctx, dir, args)
	}
	fmt.Fprintln(os.Stderr, "building the simulator, which takes minutes the first time")
	p, err := o.build(ctx, filepath.Join(dir, "run"))
	switch {
	case err != nil:
		return err
	case o.seed != 0:
		return o.runSeed(ctx, p)
	}
	return o.findFaults(ctx, p)
}

func (o options) runSeed(ctx context.Context, p program) error {
	if o.repeat > 0 {
		return o.repeatSeed(ctx, p)
	}
	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o755); err != nil {
			return err
		}
		p.flags = []string{"-cpuprofile", filepath.Join(o.profiles, "cpu.pprof"), "-stacks", filepath.Join(o.profiles, "stacks.txt")}
	}
	r, err := p.run(ctx, o.seed, o.faults)
	if err != nil {
		return err
	}
	fmt.Print(r.timeline(o.logs))
	for _, kind := range slices.Sorted(maps.Keys(r.Stalls)) {
		fmt.Printf("the longest wait of a client after a single fault of the kind %q: %.1f s\n", kind, r.Stalls[kind].Seconds())
	}
	fmt.Println(r)
	if r.Broken != "" {
		return errFound
	}
	return nil
}

func (o options) repeatSeed(ctx context.Context, p program) error {
	var first outcome
	same := 0
	for i := range o.repeat {
		r, err := p.run(ctx, o.seed, o.faults)
		if err != nil {
			return err
		}
		if i == 0 {
			first = r
		}
		if r.sameCourse(first) {
			same++
		}
		fmt.Println(r)
	}
	fmt.Printf("%d of %d runs took the same course\n", same, o.repeat)
	if same < o.repeat || first.Broken != "" {
		return errFound
	}
	return nil
}

func (o options) findFaults(ctx context.Context, p program) error {
	fmt.Printf("searching from seed %d\n", o.from)
	s, err := o.search(ctx, p.run, os.Stdout)
	if err != nil {
		return err
	}
	fmt.Print(s)
	if len(s.failures) == 0 {
		return nil
	}
	if o.all {
		return errFound
	}
	fmt.Println("shrinking")
	small, err := shrink(s.failures[0], func(faults faultSet) (outcome, error) { return p.run(ctx, s.failures[0].seed, faults) })
	if err != nil {
		return err
	}
	fmt.Print(small.timeline(false))
	fmt.Printf("%v\nTo repeat it with the nodes' logs: make simulate SEED=%d FAULTS=%v LOGS=1\n", small, small.seed, &small.faults)
	return errFound
}
