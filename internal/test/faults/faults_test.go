//go:build linux

package main

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/mutant"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// TestScenarios_short runs what has found most, in short. `make chaos` runs all of it, and judges how soon
// tasks are delivered, which here depends on what else the machine has to do.
func TestScenarios_short(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	o := options{engine: onRaft, placement: placement.ByMaster, seed: 1, runs: 1, beside: 2, lasts: 4 * time.Second, soon: waitLimit, dir: t.ArtifactDir(), program: harness.Program(t)}
	var out strings.Builder
	right, err := o.run(t.Context(), &out, []string{"kill", "repeat", "stale"})
	t.Log(out.String())
	if err != nil {
		t.Fatal(err)
	}
	if !right {
		t.Error("a cluster broke a promise")
	}
}

// TestMutants_apply: a mutant whose place has changed proves nothing any more, and must follow.
func TestMutants_apply(t *testing.T) {
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	mutants, err := mutant.ReadAll(root)
	if err != nil {
		t.Fatal(err)
	}
	if len(mutants) < 7 {
		t.Errorf("only %d mutants found", len(mutants))
	}
	for _, m := range mutants {
		if m.Test != "" && !hasTest(t, filepath.Join(root, m.TestPackage), m.Test) {
			t.Errorf("mutant %s: %s has no %s", m.Name, m.TestPackage, m.Test)
		}
		if _, _, ok := find(m.Scenario); m.Scenario != "" && !ok {
			t.Errorf("mutant %s: there is no scenario %s", m.Name, m.Scenario)
		}
		files := map[string]string{}
		if err := mutant.Apply(files, m.Edits...); err != nil {
			t.Errorf("mutant %s: %v", m.Name, err)
		}
		for name, text := range files {
			if _, err := parser.ParseFile(token.NewFileSet(), name, text, 0); err != nil {
				t.Errorf("mutant %s: %v", m.Name, err)
			}
		}
	}
}

func hasTest(t *testing.T, dir, name string) bool {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(text), "func "+name+"(")
	})
}
