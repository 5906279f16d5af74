package conformance

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// A capability is something that not every language can have.
type capability string

const (
	kills capability = "killing a handler"
	forks capability = "forking"
	works capability = "a worker"
	hints capability = "hints behind an HTTP proxy"

	choosesConnections capability = "connections of its own"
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
	// variant marks a further way to use the SDK of an earlier row. It is paired only with itself.
	variant bool
}

// languages are those under test. The first is Go.
var languages []language

func allLanguages(root, goAdapter string) []language {
	const noFork, needsNode = "a child process starts afresh", "it needs Node.js"
	const usesFetch = "fetch has the connections"
	script := filepath.Join(root, "sdk", "typescript", "conformance", "main.js")
	return []language{
		{
			name: "go", args: []string{goAdapter}, crashType: "panic",
			lacks: map[capability]string{
				kills: "handlers are goroutines of the worker's own process",
				forks: "the runtime cannot go on after a fork",
				hints: "it follows them over its own transport, which packages hotpath and transport test",
			},
		},
		{
			name: "python", runtime: "SWITCHYARD_PYTHON", args: []string{"-m", "conformance"}, crashType: "WorkerCrashed",
			// Without cached bytecode, compiling takes most of the suite's time.
			env: []string{"PYTHONPATH=" + filepath.Join(root, "sdk", "python"), "PYTHONPYCACHEPREFIX=" + scratch, "PYTHONDONTWRITEBYTECODE="},
		},
		{
			name: "typescript", runtime: "SWITCHYARD_NODE", args: []string{script}, crashType: "TypeError",
			lacks: map[capability]string{kills: "handlers share the event loop of the worker's own process", forks: noFork},
		},
		{
			name: "typescript-process", runtime: "SWITCHYARD_NODE", args: []string{script}, crashType: "WorkerCrashed",
			env:   []string{"CONFORMANCE_ISOLATION=process", "CONFORMANCE_FETCH=1"},
			lacks: map[capability]string{forks: noFork, choosesConnections: usesFetch}, variant: true,
		},
		{
			name: "bun", runtime: "SWITCHYARD_BUN", args: []string{"--no-install", script}, env: []string{"DO_NOT_TRACK=1"},
			lacks: map[capability]string{works: needsNode, forks: noFork}, variant: true,
		},
		{
			name: "deno", runtime: "SWITCHYARD_DENO", args: []string{"run", "--no-lock", "--allow-env", "--allow-net", "--allow-read", "--allow-write", script},
			env:   []string{"DENO_DIR=" + filepath.Join(scratch, "deno"), "DENO_NO_UPDATE_CHECK=1"},
			lacks: map[capability]string{works: needsNode, forks: noFork}, variant: true,
		},
	}
}

func (l language) command() []string {
	if l.runtime == "" {
		return l.args
	}
	return append([]string{os.Getenv(l.runtime)}, l.args...)
}

// partners returns the languages whose producers are paired with the worker of l.
func (l language) partners() []language {
	if l.variant {
		return []language{l}
	}
	return slices.DeleteFunc(slices.Clone(languages), func(other language) bool { return other.variant })
}

// each runs a scenario, in parallel, for every language that has a worker and what else it needs.
func each(t *testing.T, scenario func(*scene), needs ...capability) {
	eachProducer(t, scenario, append(needs, works)...)
}

// eachProducer is like each, but a language without a worker takes part with that of Go.
func eachProducer(t *testing.T, scenario func(*scene), needs ...capability) {
	tier.Declare(t, tier.CI, tier.NoRace)
	t.Parallel()
	require.NoError(t, setUp())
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
