package examples_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// runExample builds an example, runs it and returns the lines of its standard
// output.
func runExample(t *testing.T, name string, args ...string) []string {
	t.Helper()
	tier.Declare(t, tier.CI)
	return runProgram(t, "./"+name, args...)
}

// runProgram does the same for any package or file. Without arguments, the program gets a server of its own.
func runProgram(t *testing.T, source string, args ...string) []string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "program")
	if out, err := exec.Command("go", "build", "-o", binary, source).CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var stderr strings.Builder
	if args == nil {
		address := switchyardtest.Start(t).Addr
		t.Setenv("SWITCHYARD_ADDRESS", address)
		args = []string{"-address", address}
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s%s", err, out, stderr.String())
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	slices.Sort(lines) // handlers run at the same time
	return lines
}

func TestHello(t *testing.T) {
	lines := runExample(t, "hello")
	for i, want := range []string{
		`^added [0-9a-f-]{36} for (Ann|Ben|Cleo)$`, `^added`, `^added`,
		`^hello, Ann!$`, `^hello, Ben!$`, `^hello, Cleo!$`,
	} {
		if len(lines) != 6 || !regexp.MustCompile(want).MatchString(lines[i]) {
			t.Fatalf("line %d is not like %s:\n%s", i, want, strings.Join(lines, "\n"))
		}
	}
}

func TestTyped(t *testing.T) {
	got := runExample(t, "typed")
	want := []string{
		"charged Ann 1250 cents at attempt 1",
		"charged Ben 300 cents at attempt 2",
		`dead: {"customer":"Cleo","cents":-5}: cannot charge -5 cents`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

var bandsOutput = []string{"all advances: 450", "before 1980: [{Can 1968} {Queen 1970} {ABBA 1972}] rows examined: 3"}

func TestBands(t *testing.T) {
	got, want := runExample(t, "bands", []string{}...), bandsOutput
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestQuickStart_printsWhatItSays(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	page, err := os.ReadFile("../docs/start/go-start.md")
	if err != nil {
		t.Fatal(err)
	}
	parts := regexp.MustCompile("(?s)```go\n(// main.go\n.*?)```.*go run [.]\n(.*?)\n```").FindSubmatch(page)
	if parts == nil {
		t.Fatal("the page lacks the program or its output")
	}
	file := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(file, parts[1], 0o600); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(runProgram(t, file), "\n"); got != string(parts[2]) {
		t.Errorf("the program prints %q, and the page says %q", got, parts[2])
	}
}

// The programs in the guide must compile.
func TestGuide_programsCompile(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	guide, err := os.ReadFile("../docs/reference/go.md")
	if err != nil {
		t.Fatal(err)
	}
	programs := 0
	for i, block := range strings.Split(string(guide), "```go\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		if !strings.HasPrefix(block, "package main\n") {
			continue // a fragment
		}
		programs++
		file := filepath.Join(t.TempDir(), "main.go")
		if err := os.WriteFile(file, []byte(block), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("go", "vet", file).CombinedOutput(); err != nil {
			t.Errorf("block %d: %v\n%s", i+1, err, out)
		}
	}
	if programs < 2 {
		t.Errorf("%d programs found", programs)
	}
}
