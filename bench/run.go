package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// flags are those of the command run.
type flags struct {
	options         scenario.Options
	programs        system.Programs
	rows, systems   string
	rounds, tries   int
	budget          time.Duration
	keepFree        float64 // GB
	dir, out        string
	profile, trace  string // directories
	update, cluster bool
}

func parseFlags(args []string) (*flags, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	f := &flags{options: scenario.Defaults()}
	o, p := &f.options, &f.programs
	s := flag.NewFlagSet("bench run", flag.ContinueOnError)
	s.StringVar(&f.rows, "rows", "", "some of "+strings.Join(scenario.Names(), ","))
	s.StringVar(&f.systems, "systems", "", "some of "+strings.Join(system.Names(), ","))
	s.BoolVar(&f.cluster, "cluster", false, "measure only what the replicated table needs")
	s.StringVar(&f.profile, "profile", "", "save CPU profiles of Switchyard's nodes and clients in this `directory`")
	s.StringVar(&f.trace, "trace", "", "save their execution traces in this `directory`")
	s.IntVar(&f.rounds, "rounds", 3, "rounds of the chosen rows, or else of the main ones")
	s.IntVar(&f.tries, "tries", 5, "most tries of a comparison that the host of a virtual machine disturbs")
	s.DurationVar(&f.budget, "budget", 0, "begin no measurement after this time (default: no limit)")
	s.StringVar(&f.out, "out", "", "save the results in this JSON `file`")
	s.BoolVar(&f.update, "update", false, "keep what --out has, except for what is measured again")
	s.StringVar(&f.dir, "dir", dataDir(), "`directory` on the disk to measure")
	s.StringVar(&p.Dir, "bin", filepath.Dir(self), "`directory` with the programs of build.sh and install.sh")
	s.StringVar(&p.Switchyard, "switchyard", "", "the `program` to measure (default: switchyard in --bin)")
	s.StringVar(&p.Before, "before", "", "an older `program`, for the systems "+system.Before+" and "+system.ReplicasBefore)
	s.DurationVar(&o.Duration, "duration", o.Duration, "length of a measurement")
	s.DurationVar(&o.WarmUp, "warm-up", o.WarmUp, "length of the same work before it")
	s.IntVar(&o.Drain, "drain", o.Drain, "most tasks of a drain")
	s.IntVar(&o.Backlog, "backlog", o.Backlog, "tasks of the rows backlog and backlog-full")
	s.IntVar(&o.LargeBacklog, "large-backlog", o.LargeBacklog, "tasks of the row large-backlog, which also measures a tenth of them")
	s.IntVar(&o.Waiting, "waiting", o.Waiting, "tasks of the row memory")
	s.IntVar(&o.Queues, "queues", o.Queues, "queues of the row queues")
	s.IntVar(&o.MoreQueues, "more-queues", o.MoreQueues, "queues of the row more-queues")
	s.DurationVar(&o.Idle, "idle", o.Idle, "how long a server with many queues is watched")
	s.IntVar(&o.Restart, "restart", o.Restart, "tasks of the rows peak-memory and restart, which also measures a tenth of them")
	s.DurationVar(&o.Limit, "limit", o.Limit, "stop making queues or a backlog after this time; the backlog rows get it again for each million tasks")
	s.DurationVar(&o.Pin, "pin", o.Pin, "how long the row pinned holds a transaction open")
	s.Float64Var(&f.keepFree, "keep-free", 10, "stop pinned, peak-memory and the backlog rows before the disk has fewer `GB` free")
	if err := s.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case s.NArg() > 0:
		return nil, fmt.Errorf("unexpected %q: choose with --rows and --systems", s.Arg(0))
	case min(f.rounds, f.tries, o.Drain, o.Waiting, o.Queues, o.MoreQueues, o.Restart) < 1:
		return nil, errors.New("counts must be at least 1")
	case min(o.Duration, o.WarmUp, o.Idle, o.Limit, o.Pin) <= 0:
		return nil, errors.New("durations must be positive")
	case min(o.Backlog, o.LargeBacklog) < scenario.MinBacklog || max(o.Backlog, o.LargeBacklog) > scenario.MaxBacklog:
		return nil, fmt.Errorf("--backlog and --large-backlog must be from %d to %d", scenario.MinBacklog, scenario.MaxBacklog)
	case f.update && f.out == "":
		return nil, errors.New("--update needs --out FILE")
	}
	p.Switchyard = cmp.Or(p.Switchyard, filepath.Join(p.Dir, "switchyard"))
	// Servers run in directories of their own.
	for _, path := range []*string{&f.dir, &p.Dir, &p.Switchyard, &p.Before} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	for _, program := range []string{p.Switchyard, cmp.Or(p.Before, p.Switchyard)} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// choose returns the items that a list names, or all if it is empty.
func choose[T any](list string, all []T, get func(string) (T, error)) (chosen []T, err error) {
	if list == "" {
		return all, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		item, err := get(name)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, item)
	}
	return chosen, nil
}

func run(ctx context.Context, args []string) error {
	f, err := parseFlags(args)
	if err != nil {
		return err
	}
	rows, err := choose(f.rows, scenario.Rows(), scenario.Get)
	if err != nil {
		return err
	}
	systems, err := choose(f.systems, system.All(), system.Get)
	if err != nil {
		return err
	}
	older := func(s system.System) bool { return s.Older }
	if i := slices.IndexFunc(systems, older); i >= 0 && f.programs.Before == "" {
		if f.systems != "" {
			return fmt.Errorf("%s needs --before PROGRAM", systems[i].Name)
		}
		systems = slices.DeleteFunc(systems, older)
	}
	var steps []step
	switch {
	case f.cluster:
		steps = clusterPlan(rows, systems, f.rounds)
	case f.rows != "" || f.systems != "":
		steps = interleave(rows, systems, f.rounds, func(step) bool { return true })
	default:
		steps = fullPlan(systems, f.rounds)
	}
	if len(steps) == 0 {
		return errors.New("there is nothing to measure with these rows on these systems")
	}
	return (&campaign{flags: f}).run(ctx, steps)
}
