package oldclients

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// example is a program in the directory examples.
type example struct {
	// dials is set if it takes -address. The others start their own servers.
	dials bool
	// prints are patterns that its output must match. One without any serves until it is stopped, and is only built.
	prints []string
}

var examples = map[string]example{
	"hello":      {true, []string{`^hello, Ann!$`, `^hello, Ben!$`, `^hello, Cleo!$`}},
	"typed":      {true, []string{`^charged Ann 1250 cents at attempt 1$`, `^charged Ben 300 cents at attempt 2$`, `^dead: .*Cleo.*cannot charge -5 cents$`}},
	"grpcclient": {false, []string{`^600 calls, 0 failed$`}},
	"httpclient": {false, []string{`^300 requests, 0 failed$`}},
	"bands":      {false, []string{`\S`}},
	"polyglot":   {},
	"webapp":     {},
}

// unportable are the examples that no longer compile, with a package that they miss.
var unportable = map[string]string{"15dfdb1/bands": "shard/router"}

func TestExamples_builtByTheReleaseRunAgainstTheCurrentServer(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit string) {
		source, err := releases.Source(t.Context(), commit)
		require.NoError(t, err)
		for _, name := range programsOf(t, source) {
			if examples[name].dials {
				t.Run(name, func(t *testing.T) { runExample(t, source, name) })
			}
		}
	})
}

func TestExamples_runWithTheCurrentModule(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit string) {
		source, err := releases.Source(t.Context(), commit)
		require.NoError(t, err)
		module := newModule(t)
		for _, name := range programsOf(t, source) {
			t.Run(name, func(t *testing.T) {
				require.NoError(t, os.CopyFS(filepath.Join(module, "examples", name), os.DirFS(filepath.Join(source, "examples", name))))
				missing, ok := unportable[commit+"/"+name]
				if !ok {
					runExample(t, module, name)
					return
				}
				require.NoError(t, checkListed("`"+missing+"`"))
				out, err := run(t, module, "go", "vet", "./examples/"+name)
				require.Error(t, err, "it compiles, so it needs no exception")
				require.Contains(t, out, missing)
			})
		}
	})
}

// These are the Example functions of the package documentation. They check their own output.
func TestDocumentedExamples_passWithTheCurrentModule(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit string) {
		source, err := releases.Source(t.Context(), commit)
		require.NoError(t, err)
		module := newModule(t)
		require.NoError(t, fs.WalkDir(os.DirFS(source), ".", func(path string, d fs.DirEntry, err error) error {
			if path == "examples" || path == "internal" {
				return fs.SkipDir
			}
			if err == nil && strings.HasPrefix(d.Name(), "example") && strings.HasSuffix(path, "_test.go") {
				copyFile(t, filepath.Join(source, path), filepath.Join(module, path))
				reword(t, filepath.Join(module, path))
				copyHelper(t, filepath.Dir(path), module)
			}
			return err
		}))
		// Later releases have helpers that need only public packages.
		for _, helper := range []string{"internal/test/sdk/exampleserver/main.go", "switchyardtest/helper_test.go"} {
			if _, err := os.Stat(filepath.Join(source, helper)); err == nil {
				copyFile(t, filepath.Join(source, helper), filepath.Join(module, helper))
			}
		}
		out, err := run(t, module, "go", "test", "-count=1", "-v", "./...")
		require.NoError(t, err, out)
		require.Contains(t, out, "--- PASS: Example")
	})
}

// reword updates the server's sentences that an example prints. They are for people, and programs must use the cause beside them.
func reword(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(text), "no worker polls", "no workers are polling")), 0o644))
}

// copyHelper gives the examples of a package what its other tests gave them. Those cannot be copied,
// because they use internal packages.
func copyHelper(t *testing.T, dir, module string) {
	helper := filepath.Join("testdata", "helpers", dir, "helper_test.go")
	if _, err := os.Stat(helper); err == nil {
		copyFile(t, helper, filepath.Join(module, dir, "helper_test.go"))
	}
}

// programsOf returns the names of a release's example programs.
func programsOf(t *testing.T, source string) (names []string) {
	mains, err := fs.Glob(os.DirFS(source), "examples/*/main.go")
	require.NoError(t, err)
	require.NotEmpty(t, mains)
	for _, main := range mains {
		name := filepath.Base(filepath.Dir(main))
		require.Contains(t, examples, name, "say what this example prints")
		names = append(names, name)
	}
	return names
}

// runExample builds an example of a module, runs it and checks its output.
func runExample(t *testing.T, module, name string) {
	program := filepath.Join(t.TempDir(), name)
	out, err := run(t, module, "go", "build", "-buildvcs=false", "-o", program, "./examples/"+name)
	require.NoError(t, err, out)
	if examples[name].prints == nil {
		return
	}
	var args []string
	if examples[name].dials {
		args = []string{"-address", harness.StartDev(t, "--memory").Addr}
	}
	out, err = runBounded(t, program, args...)
	require.NoError(t, err, out)
	for _, pattern := range examples[name].prints {
		require.Regexp(t, "(?m)"+pattern, out)
	}
}

// runBounded runs an example, which must not wait for ever for a server that does not understand it.
func runBounded(t *testing.T, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), await.Limit)
	defer cancel()
	out, err := harness.Command(ctx, program, args...).CombinedOutput()
	return string(out), err
}

// newModule makes a user's module that depends on the working tree, and so cannot import its
// internal packages. It has the same versions of all other modules, so that nothing is fetched.
func newModule(t *testing.T) string {
	const switchyard = "github.com/switchyard-dev/switchyard"
	dir := t.TempDir()
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	require.NoError(t, err)
	mod = regexp.MustCompile(`(?m)^module .*$`).ReplaceAll(mod, []byte("module example.com/user"))
	mod = fmt.Appendf(mod, "\nrequire %s v0.0.0\nreplace %[1]s => %q\n", switchyard, root)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), mod, 0o600))
	copyFile(t, filepath.Join(root, "go.sum"), filepath.Join(dir, "go.sum"))
	return dir
}

func copyFile(t *testing.T, from, to string) {
	content, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o700))
	require.NoError(t, os.WriteFile(to, content, 0o600))
}
