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
type mutant struct {
	name, scenario string
	placement      string // if the fault needs a certain one
	shows          *regexp.Regexp
	edits          []edit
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
	if _, _, ok := find(m.scenario); !ok || m.shows == nil || len(m.edits) == 0 {
		return m, fmt.Errorf("a scenario that there is, what it shows, and edits are needed")
	}
	return m, nil
}

// mutantRuns is within how many runs a mutant must be caught.
const mutantRuns = 10

// catch runs each mutant's scenario until it shows the fault. It returns whether all are caught.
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
		s, variant, _ := find(m.scenario)
		program, err := b.build(s.steered, m.name, m.edits...)
		if err != nil {
			all = false
			fmt.Fprintf(out, "%-28s cannot be made: %v\n", m.name, err)
			continue
		}
		o, caught := o, 0
		o.placement = cmp.Or(m.placement, o.placement)
		for i := 1; i <= mutantRuns && caught == 0; i++ {
			res, err := o.once(ctx, io.Discard, program, s, variant, o.seed+uint64(i-1))
			if err != nil {
				return false, err
			}
			if slices.ContainsFunc(res.complaints(), m.shows.MatchString) {
				caught = i
			}
		}
		if caught > 0 {
			fmt.Fprintf(out, "%-28s caught by %s, run %d\n", m.name, m.scenario, caught)
			continue
		}
		all = false
		fmt.Fprintf(out, "%-28s NOT caught by %s in %d runs\n", m.name, m.scenario, mutantRuns)
	}
	return all, nil
}
