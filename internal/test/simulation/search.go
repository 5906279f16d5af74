package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
)

// progressEvery is how often a search says how far it is.
const progressEvery = time.Minute

// A budget ends a search when any of its parts that is set is used up.
type budget struct {
	seeds int
	hours float64
	time  time.Duration
}

func (b budget) spent(seeds int, simulated, elapsed time.Duration) bool {
	return (b.seeds > 0 && seeds >= b.seeds) || (b.hours > 0 && simulated.Hours() >= b.hours) || (b.time > 0 && elapsed >= b.time)
}

// A runner is program.run, or something around it.
type runner func(context.Context, uint64, faultSet) (outcome, error)

// search runs consecutive seeds until the budget is spent or, without -all, one fails.
func (o options) search(ctx context.Context, run runner, progress io.Writer) (*summary, error) {
	s := &summary{bySize: map[int]*effort{}, stalls: map[string]stall{}}
	began := time.Now()
	reported := began
	var mu sync.Mutex
	started := 0
	next := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if o.budget.spent(started, s.total.simulated, time.Since(began)) || (len(s.failures) > 0 && !o.all) {
			return 0, false
		}
		seed = o.from + uint64(started)
		started++
		return seed, true
	}
	record := func(r outcome) {
		mu.Lock()
		defer mu.Unlock()
		s.add(r)
		if r.Broken != "" {
			fmt.Fprintln(progress, r)
		}
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			fmt.Fprintln(progress, "so far:", s.total)
		}
	}
	jobs, ctx := errgroup.WithContext(ctx)
	for range o.jobs {
		jobs.Go(func() error {
			for seed, ok := next(); ok; seed, ok = next() {
				r, err := run(ctx, seed, faultSet{})
				if err != nil {
					return err
				}
				record(r)
			}
			return nil
		})
	}
	return s, jobs.Wait()
}

// summary is what a search has done and found.
type summary struct {
	total         effort
	bySize        map[int]*effort // by the number of nodes
	faults, tasks int
	stalls        map[string]stall // by the kind of fault
	failures      []outcome
}

type effort struct {
	seeds          int
	simulated, cpu time.Duration
}

// A stall is the longest time for which work stopped after a single fault.
type stall struct {
	length time.Duration
	seed   uint64
}

func (e *effort) add(r outcome) {
	e.seeds++
	e.simulated += r.Simulated
	e.cpu += r.cpu
}

func (e effort) String() string {
	return fmt.Sprintf("%d seeds, %.2f simulated hours in %.0f s of CPU time, which is %.1f times as fast",
		e.seeds, e.simulated.Hours(), e.cpu.Seconds(), e.simulated.Seconds()/e.cpu.Seconds())
}

func (s *summary) add(r outcome) {
	nodes := plan.Draw(r.seed).Cluster.Nodes()
	if s.bySize[nodes] == nil {
		s.bySize[nodes] = new(effort)
	}
	s.bySize[nodes].add(r)
	s.total.add(r)
	s.faults += r.Faults
	s.tasks += r.Tasks
	for kind, length := range r.Stalls {
		if length > s.stalls[kind].length {
			s.stalls[kind] = stall{length, r.seed}
		}
	}
	if r.Broken != "" {
		s.failures = append(s.failures, r)
	}
}

func (s *summary) String() string {
	var b strings.Builder
	for _, nodes := range slices.Sorted(maps.Keys(s.bySize)) {
		fmt.Fprintf(&b, "%d nodes: %v\n", nodes, s.bySize[nodes])
	}
	if len(s.stalls) > 0 {
		fmt.Fprintln(&b, "the longest wait of a client after a single fault:")
	}
	for _, kind := range slices.Sorted(maps.Keys(s.stalls)) {
		fmt.Fprintf(&b, "  %-28s %4.1f s (seed %d)\n", kind, s.stalls[kind].length.Seconds(), s.stalls[kind].seed)
	}
	fmt.Fprintf(&b, "in all: %v; %d faults, %d tasks, %d failures\n", s.total, s.faults, s.tasks, len(s.failures))
	return b.String()
}
