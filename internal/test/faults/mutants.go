//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/mutant"
)

// mutantRuns is within how many runs a mutant must be caught.
const mutantRuns = 10

// catch runs each mutant's scenario or test until it shows the fault. It returns whether all are caught.
func (o options) catch(ctx context.Context, out io.Writer, wanted []string) (all bool, err error) {
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	mutants, err := mutant.ReadAll(b.source)
	if err != nil {
		return false, err
	}
	o.dir = b.dir // what a mutant did is of no interest
	all = true
	for _, m := range mutants {
		if len(wanted) > 0 && !strings.HasPrefix(m.Name, wanted[0]) {
			continue
		}
		prepare := o.scenarioTrial
		if m.Test != "" {
			prepare = testTrial
		}
		try, err := prepare(ctx, b, m)
		if err != nil {
			all = false
			fmt.Fprintf(out, "%-28s cannot be made: %v\n", m.Name, err)
			continue
		}
		caught := 0
		for i := 1; i <= mutantRuns && caught == 0; i++ {
			complaints, err := try(o.seed + uint64(i-1))
			if err != nil {
				return false, err
			}
			if o.verbose {
				fmt.Fprintln(out, strings.Join(complaints, "\n"))
			}
			if slices.ContainsFunc(complaints, m.Shows.MatchString) {
				caught = i
			}
		}
		by := cmp.Or(m.Test, m.Scenario)
		if caught > 0 {
			fmt.Fprintf(out, "%-28s caught by %s, run %d\n", m.Name, by, caught)
			continue
		}
		all = false
		fmt.Fprintf(out, "%-28s NOT caught by %s in %d runs\n", m.Name, by, mutantRuns)
	}
	return all, nil
}

// A trial runs a mutant once, and returns what went wrong.
type trial func(seed uint64) (complaints []string, err error)

func (o options) scenarioTrial(ctx context.Context, b *builder, m mutant.Mutant) (trial, error) {
	s, variant, _ := find(m.Scenario)
	program, err := b.build(s.steered, m.Name, m.Edits...)
	if err != nil {
		return nil, err
	}
	o.placement = cmp.Or(m.Placement, o.placement)
	return func(seed uint64) ([]string, error) {
		res, err := o.once(ctx, io.Discard, program, s, variant, seed)
		if err != nil {
			return nil, err
		}
		return res.complaints(), nil
	}, nil
}

func testTrial(ctx context.Context, b *builder, m mutant.Mutant) (trial, error) {
	program, err := b.buildTests(ctx, m.TestPackage, m.Name, m.Edits...)
	if err != nil {
		return nil, err
	}
	return func(uint64) ([]string, error) {
		cmd := harness.Command(ctx, program, "-test.run=^"+m.Test+"$", "-test.timeout="+runTime.String())
		cmd.Dir = filepath.Join(b.source, m.TestPackage)
		// The tier of the caller might skip the test.
		cmd.Env = append(cmd.Env, "TEST_TIER=")
		if _, failure := harness.Output(cmd); failure != nil {
			return []string{failure.Error()}, ctx.Err()
		}
		return nil, nil
	}, nil
}
