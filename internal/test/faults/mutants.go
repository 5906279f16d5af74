//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// A mutant is a fault that the program once had, or one like it, put back by edits. Scenarios must catch
// each, or that they find nothing in the program as it is proves nothing.
//
// It is a text: comments, the scenario that is for it, an expression that fits to what that says when it
// catches it, and the edits. They look like those of diff, without places:
//
//	# What goes wrong.
//	scenario: repeat
//	shows: lost
//
//	file: internal/matching/add.go
//	 a line that stays
//	-one that goes
//	+one that comes
//
// A fault that scenarios meet too rarely names a package and a test instead, which must fail with such output:
//
//	test: internal/cluster/upgrade TestFinish_waitsOutAnElectionButNotAnOutage
type mutant struct {
	name, scenario    string
	testPackage, test string
	placement         string // if the fault needs a certain one
	shows             *regexp.Regexp
	edits             []edit
}

// readMutants reads all mutants of a directory. The files that they edit are below root.
func readMutants(dir, root string) (mutants []mutant, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		m, err := parseMutant(string(text), root)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		m.name = strings.TrimSuffix(filepath.Base(file), ".txt")
		mutants = append(mutants, m)
	}
	return mutants, nil
}

func parseMutant(text, root string) (m mutant, err error) {
	var now *edit
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case strings.TrimSpace(line) == "", line[0] == '#':
		case now != nil && strings.ContainsRune(" +-", rune(line[0])):
			if line[0] != '+' {
				now.old += line[1:]
			}
			if line[0] != '-' {
				now.new += line[1:]
			}
		case key == "file":
			m.edits = append(m.edits, edit{file: filepath.Join(root, filepath.FromSlash(value))})
			now = &m.edits[len(m.edits)-1]
		case key == "scenario":
			m.scenario = value
		case key == "test":
			m.testPackage, m.test, _ = strings.Cut(value, " ")
		case key == "placement":
			m.placement = value
		case key == "shows":
			if m.shows, err = regexp.Compile(value); err != nil {
				return m, err
			}
		default:
			return m, fmt.Errorf("what does %q mean?", line)
		}
	}
	_, _, hasScenario := find(m.scenario)
	hasTest := m.test != ""
	if hasScenario == hasTest || m.shows == nil || len(m.edits) == 0 {
		return m, fmt.Errorf("a mutant needs either an existing scenario or a test, what that shows, and edits")
	}
	return m, nil
}

// mutantRuns is within how many runs a mutant must be caught.
const mutantRuns = 10

// catch runs each mutant's scenario or test until it shows the fault. It returns whether all are caught.
func (o options) catch(ctx context.Context, out io.Writer, wanted []string) (all bool, err error) {
	b, clean, err := o.builder()
	if err != nil {
		return false, err
	}
	defer clean()
	mutants, err := readMutants(filepath.Join(b.source, "internal", "test", "faults", "testdata", "mutants"), b.source)
	if err != nil {
		return false, err
	}
	o.dir = b.dir // what a mutant did is of no interest
	all = true
	for _, m := range mutants {
		if len(wanted) > 0 && !strings.HasPrefix(m.name, wanted[0]) {
			continue
		}
		prepare := o.scenarioTrial
		if m.test != "" {
			prepare = testTrial
		}
		try, err := prepare(ctx, b, m)
		if err != nil {
			all = false
			fmt.Fprintf(out, "%-28s cannot be made: %v\n", m.name, err)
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
			if slices.ContainsFunc(complaints, m.shows.MatchString) {
				caught = i
			}
		}
		by := cmp.Or(m.test, m.scenario)
		if caught > 0 {
			fmt.Fprintf(out, "%-28s caught by %s, run %d\n", m.name, by, caught)
			continue
		}
		all = false
		fmt.Fprintf(out, "%-28s NOT caught by %s in %d runs\n", m.name, by, mutantRuns)
	}
	return all, nil
}

// A trial runs a mutant once, and returns what went wrong.
type trial func(seed uint64) (complaints []string, err error)

func (o options) scenarioTrial(ctx context.Context, b *builder, m mutant) (trial, error) {
	s, variant, _ := find(m.scenario)
	program, err := b.build(s.steered, m.name, m.edits...)
	if err != nil {
		return nil, err
	}
	o.placement = cmp.Or(m.placement, o.placement)
	return func(seed uint64) ([]string, error) {
		res, err := o.once(ctx, io.Discard, program, s, variant, seed)
		if err != nil {
			return nil, err
		}
		return res.complaints(), nil
	}, nil
}

func testTrial(ctx context.Context, b *builder, m mutant) (trial, error) {
	program, err := b.buildTests(ctx, m.testPackage, m.name, m.edits...)
	if err != nil {
		return nil, err
	}
	return func(uint64) ([]string, error) {
		cmd := harness.Command(ctx, program, "-test.run=^"+m.test+"$", "-test.timeout="+runTime.String())
		cmd.Dir = filepath.Join(b.source, m.testPackage)
		// The tier of the caller might skip the test.
		cmd.Env = append(cmd.Env, "TEST_TIER=")
		if _, failure := harness.Output(cmd); failure != nil {
			return []string{failure.Error()}, ctx.Err()
		}
		return nil, nil
	}, nil
}
