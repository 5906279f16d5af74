package releases

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed releases.txt
var list string

// Release is a line of releases.txt.
type Release struct {
	// Number is such as "0.5".
	Number string
	// Commit names the release's fixtures, and its directory in bin/releases.
	Commit string
}

// All returns the releases, oldest first. It needs no git history.
func All() []Release {
	var all []Release
	for line := range strings.Lines(list) {
		line, _, _ = strings.Cut(line, "#")
		number, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		if number != "" {
			all = append(all, Release{Number: number, Commit: commit})
		}
	}
	return all
}

// Commits returns the commits of All.
func Commits() []string {
	var commits []string
	for _, r := range All() {
		commits = append(commits, r.Commit)
	}
	return commits
}

// Since returns a released commit and the later ones.
func Since(commit string) []string {
	all := Commits()
	return all[slices.Index(all, commit):]
}

// Source returns a directory with the files of a commit, which the caller must not change. The working directory
// must be in a clone that has the commit. Several processes may call it at once.
func Source(ctx context.Context, commit string) (dir string, err error) {
	return cached(ctx, commit, "source", func(root, dir string) error {
		archive := dir + ".tar"
		if _, err := run(ctx, root, "git", "archive", "--prefix=source/", "-o", archive, commit); err != nil {
			return fmt.Errorf("%w (a shallow clone needs `git fetch --unshallow`)", err)
		}
		_, err := run(ctx, filepath.Dir(dir), "tar", "-xf", archive)
		return err
	})
}

// Program returns the path of a commit's switchyard program, under the same conditions as Source.
func Program(ctx context.Context, commit string) (path string, err error) {
	return cached(ctx, commit, "switchyard", func(_, path string) error {
		source, err := Source(ctx, commit)
		if err != nil {
			return err
		}
		// Without the flag, the program would claim to be the commit of the clone around it.
		_, err = run(ctx, source, "go", "build", "-buildvcs=false", "-o", path, "./cmd/switchyard")
		return err
	})
}

// cached returns bin/releases/COMMIT/NAME. If that is missing, create makes it in another place, from which it
// is renamed, so that nobody sees half of it.
func cached(ctx context.Context, commit, name string, create func(root, path string) error) (string, error) {
	root, err := run(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, "bin", "releases", commit)
	path := filepath.Join(dir, name)
	if exists(path) {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(dir, ".new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	made := filepath.Join(scratch, name)
	if err := create(root, made); err != nil {
		return "", fmt.Errorf("release %s: %w", commit, err)
	}
	if err := os.Rename(made, path); err != nil && !exists(path) { // else another process was faster
		return "", err
	}
	return path, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// run runs a tool in a directory and returns what it prints.
func run(ctx context.Context, dir, tool string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", tool, strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
