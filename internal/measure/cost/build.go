package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

const loadPackage = "internal/measure/cost/load"

// shipped is the environment in which tools/release compiles.
var shipped = map[string]string{"CGO_ENABLED": "0", "GOAMD64": "v1", "GOARM64": "v8.0", "GOWORK": "off", "GOFLAGS": "-mod=readonly"}

// programs are the server and the load program of one side.
type programs struct{ server, load string }

// firstWithFullTasks is the first release that can compile the load program's full.go.
const firstWithFullTasks = "e1517758"

// resolve returns the commit that base names.
func resolve(ctx context.Context, base string) (string, error) {
	commit, err := harness.Output(harness.Command(ctx, "git", "rev-parse", "--short=8", "--verify", "--end-of-options", base+"^{commit}"))
	if err != nil {
		return "", fmt.Errorf("%q is not a commit of this clone: %w", base, err)
	}
	return commit, nil
}

func hasFullTasks(ctx context.Context, commit string) (bool, error) {
	missing, err := harness.Output(harness.Command(ctx, "git", "rev-list", "-1", commit+".."+firstWithFullTasks))
	return missing == "", err
}

// build returns the programs of a commit and of the working tree. Both get the working tree's load program.
func build(ctx context.Context, commit, scratch string, withFull bool) (sides [2]programs, err error) {
	for name, value := range shipped {
		if err := os.Setenv(name, value); err != nil {
			return sides, err
		}
	}
	root, err := harness.Root()
	if err != nil {
		return sides, err
	}
	source, err := releases.Source(ctx, commit)
	if err != nil {
		return sides, err
	}
	load, err := os.ReadFile(filepath.Join(root, loadPackage, "main.go"))
	if err != nil {
		return sides, err
	}
	full := []byte("package main\n")
	if withFull {
		full, err = os.ReadFile(filepath.Join(root, loadPackage, "full.go"))
		if err != nil {
			return sides, err
		}
	}
	for i, dir := range [2]string{source, root} {
		out := filepath.Join(scratch, fmt.Sprint(i)) + "/"
		texts := map[string]string{
			filepath.Join(dir, loadPackage, "main.go"): string(load),
			filepath.Join(dir, loadPackage, "full.go"): string(full),
		}
		if err := harness.BuildVariant(ctx, dir, out, texts, "-trimpath", "-ldflags=-s -w", harness.Server, "./"+loadPackage); err != nil {
			return sides, err
		}
		sides[i] = programs{server: out + "switchyard", load: out + "load"}
	}
	return sides, nil
}
