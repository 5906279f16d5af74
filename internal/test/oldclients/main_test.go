package oldclients

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

var enabled = flag.Bool("releases", false, "build the releases from git history, and run their clients")

// root is the directory of the module, and scratch one that lasts as long as the tests.
var root, scratch string

func TestMain(m *testing.M) {
	var err error
	if root, err = filepath.Abs("../../.."); err == nil {
		scratch, err = os.MkdirTemp("", "oldclients-")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

func skipUnlessEnabled(t *testing.T) {
	if !*enabled {
		t.Skip("needs -releases")
	}
}

// forEachRelease runs a subtest for each released commit.
func forEachRelease(t *testing.T, test func(t *testing.T, commit string)) {
	skipUnlessEnabled(t)
	for _, commit := range releases.Commits() {
		t.Run(commit, func(t *testing.T) { test(t, commit) })
	}
}

var buildCurrent = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-o", filepath.Join(scratch, "switchyard"), filepath.Join(root, "cmd", "switchyard")).CombinedOutput()
})

// currentProgram returns the path of the working tree's switchyard program.
func currentProgram(t *testing.T) string {
	t.Helper()
	out, err := buildCurrent()
	require.NoError(t, err, "%s", out)
	return filepath.Join(scratch, "switchyard")
}

// run runs a program in a directory and returns all that it prints.
func run(t *testing.T, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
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
