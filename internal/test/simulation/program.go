package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/mutant"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/patch"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// maxOutput is how much of the end of a run's output is kept.
const maxOutput = 32 << 20

// A program is package run, built with the patched runtime.
type program struct {
	path    string
	timeout time.Duration
	flags   []string
}

// build makes the program, with some edits.
func (o options) build(ctx context.Context, path string, edits ...mutant.Edit) (program, error) {
	p := program{path: path, timeout: o.timeout}
	root, err := harness.Root()
	if err != nil {
		return p, err
	}
	toolchain, err := harness.Output(harness.Command(ctx, "go", "env", "GOROOT", "GOVERSION"))
	if err != nil {
		return p, err
	}
	goroot, version, _ := strings.Cut(toolchain, "\n")
	files, err := patch.Generate(goroot, version)
	if err != nil {
		return p, err
	}
	if err := mutant.Apply(files, edits...); err != nil {
		return p, err
	}
	// With cgo, Pebble would allocate outside of the heap, where no limit applies.
	if err := os.Setenv("CGO_ENABLED", "0"); err != nil {
		return p, err
	}
	return p, harness.BuildVariant(ctx, root, p.path, files, "-tags=simulation", "./internal/test/simulation/run")
}

// An outcome is a finished run.
type outcome struct {
	verdict.Result
	seed   uint64
	faults faultSet
	cpu    time.Duration
	// events is the timeline, and crash what the runtime has printed.
	events, crash string
}

// run returns an error only if the run could not be made.
func (p program) run(ctx context.Context, seed uint64, faults faultSet) (outcome, error) {
	r := outcome{seed: seed, faults: faults}
	result := fmt.Sprintf("%s-%d.json", p.path, seed)
	defer os.Remove(result)
	limited, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, p.path, fmt.Sprint("-seed=", seed), fmt.Sprint("-skip=", faults.skipped()), "-result="+result)
	cmd.Args = append(cmd.Args, p.flags...)
	// Nothing else of the environment may reach the run.
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=off", "TZ=UTC"}
	// This signal shows where the program hangs.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	cmd.WaitDelay = 10 * time.Second
	var events, crash tail
	cmd.Stdout = &events
	cmd.Stderr = &crash
	err := cmd.Run()
	if ctx.Err() != nil {
		return r, ctx.Err()
	}
	if cmd.ProcessState == nil {
		return r, err
	}
	r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	r.events = events.String()
	r.crash = crash.String()
	if err != nil {
		r.Broken = verdict.Crash
		r.Detail, _, _ = strings.Cut(r.crash, "\n")
		if limited.Err() != nil {
			r.Detail = fmt.Sprintf("the run has not ended within %v", p.timeout)
		}
		return r, nil
	}
	text, err := os.ReadFile(result)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal(text, &r.Result)
}

func (r outcome) String() string {
	if r.Broken != "" {
		return fmt.Sprintf("seed %d fails, %s: %s", r.seed, r.Broken, r.Detail)
	}
	return fmt.Sprintf("seed %d passes: %.0f s with %d faults and %d tasks, in %.1f s of CPU time", r.seed, r.Simulated.Seconds(), r.Faults, r.Tasks, r.cpu.Seconds())
}

func (r outcome) sameCourse(other outcome) bool {
	return r.Broken == other.Broken && r.Turns == other.Turns && r.events == other.events
}

// timeline returns the events, and the beginning of a crash's report.
func (r outcome) timeline(logs bool) string {
	const crashLines = 80
	var b strings.Builder
	for line := range strings.Lines(r.events) {
		if line, logged := strings.CutPrefix(line, verdict.LogMark); logs || !logged {
			b.WriteString(line)
		}
	}
	lines := strings.SplitAfterN(r.crash, "\n", crashLines+1)
	return b.String() + strings.Join(lines[:min(len(lines), crashLines)], "")
}

// tail keeps the end of what is written to it.
type tail struct{ kept bytes.Buffer }

func (t *tail) Write(p []byte) (int, error) {
	t.kept.Next(max(t.kept.Len()+len(p)-maxOutput, 0))
	return t.kept.Write(p)
}

func (t *tail) String() string { return t.kept.String() }
