package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const (
	slowest       = 20  // how many tests the summary lists by their time
	noticeSeconds = 10  // a package that takes this long gets a line of progress
	repeatedLines = 8   // of the beginning of a failure's output
	keptLines     = 150 // of each end of a failure's output
)

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output string
	ImportPath, FailedBuild       string
	Key, Value                    string
	Elapsed                       float64
}

type result struct {
	test
	seconds float64
	output  []string
}

// report gathers the events of one go test.
type report struct {
	out      io.Writer
	running  map[test][]string   // the output so far
	compiler map[string][]string // by import path
	leftOut  map[test]tier.Kind
	packages int

	passed, skipped, failed []result
}

func newReport(out io.Writer) *report {
	return &report{out: out, running: map[test][]string{}, compiler: map[string][]string{}, leftOut: map[test]tier.Kind{}}
}

func (r *report) read(events io.Reader) error {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			r.add(e)
		} else {
			fmt.Fprintf(r.out, "%s", line)
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (r *report) add(e event) {
	t := test{cmp.Or(strings.TrimPrefix(strings.TrimPrefix(e.Package, module), "/"), "."), e.Test}
	switch e.Action {
	case "build-output":
		r.compiler[e.ImportPath] = append(r.compiler[e.ImportPath], e.Output)
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") && !strings.HasPrefix(e.Output, "--- SKIP") {
			r.running[t] = append(r.running[t], e.Output)
		}
	case "attr":
		if e.Key == tier.Attribute {
			r.leftOut[t] = tier.Kind(e.Value)
		}
	case "pass", "skip", "fail":
		done := result{t, e.Elapsed, append(r.compiler[e.FailedBuild], r.running[t]...)}
		delete(r.running, t)
		delete(r.compiler, e.FailedBuild) // Many packages can fail for one reason.
		if t.name == "" {
			r.endPackage(e.Action, done)
		} else {
			r.endTest(e.Action, done)
		}
	}
}

func (r *report) endTest(action string, done result) {
	switch {
	case action == "fail":
		r.failed = append(r.failed, done)
	case action == "skip" && r.leftOut[done.test] == "":
		r.skipped = append(r.skipped, done)
	case action == "pass" && done.test == done.top():
		r.passed = append(r.passed, result{test: done.test, seconds: done.seconds})
	}
}

func (r *report) endPackage(action string, done result) {
	switch action {
	case "pass":
		r.packages++
		if done.seconds >= noticeSeconds {
			fmt.Fprintf(r.out, "ok   %5.0f s  %s\n", done.seconds, done.dir)
		}
	case "fail":
		fmt.Fprintf(r.out, "FAIL %5.0f s  %s\n", done.seconds, done.dir)
		// A timeout or a crash is printed under a test that never ends.
		for t, output := range r.running {
			if t.dir == done.dir {
				r.failed = append(r.failed, result{test: t, output: output})
			}
		}
		r.failed = append(r.failed, done)
	}
}

// summarize prints the results. scripts/stages.sh repeats the lines that begin with "skipped:", and all from "Failures:" on.
func (r *report) summarize() {
	slices.SortStableFunc(r.passed, func(a, b result) int { return cmp.Compare(b.seconds, a.seconds) })
	for i, t := range r.passed[:min(slowest, len(r.passed))] {
		if t.seconds < 1 {
			break
		} else if i == 0 {
			fmt.Fprintln(r.out, "The slowest tests:")
		}
		fmt.Fprintf(r.out, "     %5.0f s  %s\n", t.seconds, t.test)
	}
	for _, t := range r.skipped {
		fmt.Fprintf(r.out, "skipped: %s: %s\n", t.test, strings.TrimSpace(strings.Join(t.output[max(0, len(t.output)-1):], "")))
	}
	fmt.Fprintf(r.out, "%d tests and %d packages passed; %d tests belong to other stages\n", len(r.passed), r.packages, len(r.leftOut))
	if len(r.failed) == 0 {
		return
	}
	fmt.Fprintln(r.out, "Failures:")
	for _, t := range r.failed {
		if cut := len(t.output) - 2*keptLines; cut > 0 {
			t.output = slices.Replace(t.output, keptLines, keptLines+cut, fmt.Sprintf("... %d more lines ...\n", cut))
		}
		fmt.Fprintf(r.out, "\n%s\n%s", t.test, strings.Join(t.output, ""))
	}
	fmt.Fprintln(r.out)
	for _, t := range r.failed {
		fmt.Fprintln(r.out, "FAIL", t.test)
		// The cause usually comes first, and would be missing from a log that is cut to its end.
		if len(t.output) > 2*repeatedLines {
			for _, line := range t.output[:repeatedLines] {
				fmt.Fprintf(r.out, "%.250s\n", strings.TrimSuffix(line, "\n"))
			}
		}
	}
}
