package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

const loadPackage = "internal/measure/cost/load"

// programs are the server and the load program of one side.
type programs struct{ server, load string }

// build returns the programs of a commit and of the working tree. Both get the working tree's load program.
func build(ctx context.Context, base, scratch string) (sides [2]programs, err error) {
	root, err := tool(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return sides, err
	}
	commit, err := tool(ctx, root, "git", "rev-parse", "--short=8", "--verify", "--end-of-options", base+"^{commit}")
	if err != nil {
		return sides, fmt.Errorf("%q is not a commit of this clone: %w", base, err)
	}
	source, err := releases.Source(ctx, commit)
	if err != nil {
		return sides, err
	}
	for i, dir := range [2]string{source, root} {
		out := filepath.Join(scratch, fmt.Sprint(i)) + "/"
		overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
			filepath.Join(dir, loadPackage, "main.go"): filepath.Join(root, loadPackage, "main.go"),
		}})
		if err != nil {
			return sides, err
		}
		file := filepath.Join(scratch, "overlay.json")
		if err := os.WriteFile(file, overlay, 0o600); err != nil {
			return sides, err
		}
		if _, err := tool(ctx, dir, "go", "build", "-buildvcs=false", "-overlay", file, "-o", out, "./cmd/switchyard", "./"+loadPackage); err != nil {
			return sides, err
		}
		sides[i] = programs{server: out + "switchyard", load: out + "load"}
	}
	return sides, nil
}

// tool runs a program in a directory and returns what it prints.
func tool(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}
