package conformance

import (
	"os"
	"path/filepath"
	"testing"
)

// A capability is something that not every language can have.
type capability string

const (
	kills capability = "killing a handler"
	forks capability = "forking"
)

type language struct {
	name string
	// runtime is the environment variable with the program that takes args. Without one, args[0] is the program.
	runtime string
	args    []string
	env     []string
	// crashType is the type of the failure that the kind "crash" causes.
	crashType string
	// lacks has the reasons why capabilities are missing by design.
	lacks map[capability]string
}

// languages are those under test.
var languages []language

func allLanguages(root, bin string) []language {
	return []language{
		{
			name: "go", args: []string{filepath.Join(bin, "goadapter")}, crashType: "panic",
			lacks: map[capability]string{
				kills: "handlers are goroutines of the worker's own process",
				forks: "the runtime cannot go on after a fork",
			},
		},
		{
			name: "python", runtime: "SWITCHYARD_PYTHON", args: []string{"-m", "conformance"}, crashType: "WorkerCrashed",
			// Without cached bytecode, compiling takes most of the suite's time.
			env: []string{"PYTHONPATH=" + filepath.Join(root, "sdk", "python"), "PYTHONPYCACHEPREFIX=" + bin, "PYTHONDONTWRITEBYTECODE="},
		},
	}
}

func (l language) command() []string {
	if l.runtime == "" {
		return l.args
	}
	return append([]string{os.Getenv(l.runtime)}, l.args...)
}

// each runs a scenario, in parallel, for every language that has what it needs.
func each(t *testing.T, scenario func(*scene), needs ...capability) {
	if testing.Short() {
		t.Skip("left out by -short: starts real processes")
	}
	t.Parallel()
languages:
	for _, l := range languages {
		for _, need := range needs {
			if why, lacks := l.lacks[need]; lacks {
				t.Logf("%s does without %s: %s", l.name, need, why)
				continue languages
			}
		}
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			scenario(newScene(t, l, shared))
		})
	}
}
