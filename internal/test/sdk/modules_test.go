package sdk_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	module     = "github.com/switchyard-dev/switchyard"
	maxModules = 30
)

func TestSDK_addsFewModulesToTheGoSumOfAProgram(t *testing.T) {
	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	sums, err := os.ReadFile(filepath.Join(root, "go.sum"))
	require.NoError(t, err)
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	require.NoError(t, err)
	// Without this line, the go command would load the whole, unpruned module graph.
	goLine := regexp.MustCompile(`(?m)^go .*`).FindString(string(mod))
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":  "module program\n" + goLine + "\nrequire " + module + " v0.0.0\nreplace " + module + " => \"" + root + "\"\n",
		"go.sum":  string(sums), // Tidying removes what is not needed, and has to look up nothing.
		"main.go": "package main\nimport _ \"" + module + "\"\nfunc main() {}\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	tidy := exec.CommandContext(t.Context(), "go", "mod", "tidy")
	tidy.Dir, tidy.Env = dir, append(os.Environ(), "GOWORK=off")
	out, err := tidy.CombinedOutput()
	require.NoError(t, err, "%s", out)

	sums, err = os.ReadFile(filepath.Join(dir, "go.sum"))
	require.NoError(t, err)
	var modules []string
	for line := range strings.Lines(string(sums)) {
		modules = append(modules, strings.Fields(line)[0])
	}
	modules = slices.Compact(modules)
	require.Contains(t, modules, "google.golang.org/grpc")
	// The SDK's own module counts too, although the replace directive keeps it out of the file.
	require.LessOrEqual(t, len(modules)+1, maxModules,
		"the tests of the SDK and of the packages that it imports count too; move those with heavy imports here:\n%s", strings.Join(modules, "\n"))
}
