package oldclients

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var enabled = flag.Bool("releases", false, "build the releases from git history, and run their clients")

// root is the directory of the module.
var root string

func TestMain(m *testing.M) {
	var err error
	if root, err = harness.Root(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}

func skipUnlessEnabled(t *testing.T) {
	if !*enabled {
		tier.LeaveTo(t, "old-clients")
	}
}

// forEachRelease runs a subtest for each released commit.
func forEachRelease(t *testing.T, test func(t *testing.T, commit string)) {
	skipUnlessEnabled(t)
	for _, commit := range releases.Commits() {
		t.Run(commit, func(t *testing.T) { test(t, commit) })
	}
}

// run runs a program in a directory and returns all that it prints.
func run(t *testing.T, dir, program string, args ...string) (string, error) {
	cmd := harness.Command(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, "GOWORK=off")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// checkListed returns an error unless the page on upgrading has the text. Every exception that a test
// makes calls it, so none can go unmentioned.
func checkListed(text string) error {
	pages, err := filepath.Glob(filepath.Join(root, "docs", "upgrading*.md"))
	if err != nil {
		return err
	}
	for _, page := range pages {
		content, err := os.ReadFile(page)
		if err != nil || strings.Contains(string(content), text) {
			return err
		}
	}
	return fmt.Errorf("docs/upgrading.md does not say %q", text)
}
