package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/mutant"
)

// selectMutants returns those whose names begin with one of names. Without names, it takes those that are marked for the simulator.
func selectMutants(names []string) ([]mutant.Mutant, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	mutants, err := mutant.ReadAll(root)
	if err != nil {
		return nil, err
	}
	mutants = slices.DeleteFunc(mutants, func(m mutant.Mutant) bool {
		if len(names) == 0 {
			return !m.Simulated
		}
		return !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(m.Name, name) })
	})
	if len(mutants) == 0 {
		return nil, fmt.Errorf("no mutant has a name that begins with one of %q", names)
	}
	return mutants, nil
}

// runMutants runs one seed with a known fault put back, or searches for each of several.
func (o options) runMutants(ctx context.Context, dir string, names []string) error {
	mutants, err := selectMutants(names)
	switch {
	case err != nil:
		return err
	case o.seed == 0:
		return o.findMutants(ctx, dir, mutants)
	case len(mutants) > 1:
		return fmt.Errorf("-seed needs one mutant, but %d are selected", len(mutants))
	}
	p, err := o.build(ctx, filepath.Join(dir, "mutant"), mutants[0].Edits...)
	if err != nil {
		return err
	}
	return o.runSeed(ctx, p)
}

// findMutants gives each an ordinary search.
func (o options) findMutants(ctx context.Context, dir string, mutants []mutant.Mutant) error {
	control, err := o.build(ctx, filepath.Join(dir, "control"))
	if err != nil {
		return err
	}
	var missed error
	var controlFailed atomic.Bool
	for _, m := range mutants {
		p, err := o.build(ctx, filepath.Join(dir, "mutant"), m.Edits...)
		if err != nil {
			return fmt.Errorf("mutant %s: %w", m.Name, err)
		}
		s, err := o.search(ctx, compared(p, control, &controlFailed), io.Discard)
		if err != nil {
			return err
		}
		if len(s.failures) == 0 {
			missed = errFound
			fmt.Printf("%s: NOT found in %d seeds and %.0f s of CPU time\n", m.Name, s.total.seeds, s.total.cpu.Seconds())
			continue
		}
		fmt.Printf("%s: found in %d seeds and %.0f s of CPU time; %.300v\n", m.Name, s.total.seeds, s.total.cpu.Seconds(), s.failures[0].String())
	}
	if controlFailed.Load() {
		return errFound
	}
	return missed
}

// compared runs a mutant, and does not count a failure that the program without it has too. It notes that in controlFailed.
func compared(mutated, control program, controlFailed *atomic.Bool) runner {
	return func(ctx context.Context, seed uint64, faults faultSet) (outcome, error) {
		r, err := mutated.run(ctx, seed, faults)
		if err != nil || r.Broken == "" {
			return r, err
		}
		unchanged, err := control.run(ctx, seed, faults)
		if unchanged.Broken != "" {
			fmt.Println("without a mutant,", unchanged)
			controlFailed.Store(true)
			r.Broken = ""
		}
		return r, err
	}
}
