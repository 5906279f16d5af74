// Command runner runs go test for the Makefile. It shows progress, the slowest tests and what was skipped, and ends with the
// failing tests and their output.
//
//	go run ./internal/test/runner [-only NoRace] [-events FILE] -- ARGUMENTS OF GO TEST
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const module = "github.com/switchyard-dev/switchyard"

func main() {
	only := flag.String("only", "", "run the tests that use these `names` of package tier, separated by spaces")
	events := flag.String("events", os.DevNull, "keep the output of go test -json in this `file`")
	dir := flag.String("C", ".", "the `directory` of the module")
	flag.Parse()
	if err := run(*dir, *only, *events, flag.Args(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(dir, only, events string, args []string, out io.Writer) error {
	if only != "" {
		tests, err := using(os.DirFS(dir), strings.Fields(only)...)
		if err != nil || len(tests) == 0 {
			return cmp.Or(err, fmt.Errorf("no test uses tier.%s", only))
		}
		args = append(args, selecting(tests)...)
	}
	if err := os.MkdirAll(filepath.Dir(events), 0o755); err != nil {
		return err
	}
	kept, err := os.Create(events)
	if err != nil {
		return err
	}
	defer kept.Close()

	// The Makefile runs vet separately. The timeout is for tests that hang, not for a busy machine.
	cmd := exec.Command("go", append([]string{"test", "-json", "-vet=off", "-timeout=1h"}, args...)...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	stream, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := newReport(out)
	err = errors.Join(r.read(io.TeeReader(stream, kept)), cmd.Wait())
	r.summarize()
	if err != nil {
		return fmt.Errorf("go test: %w", err)
	}
	return checkFound(os.DirFS(dir), tier.NoRace, r.leftOut)
}
