package oldclients

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// firstWithSDKs is the release that brought the Python and TypeScript SDKs.
const firstWithSDKs = "e1517758"

// forEachSDK runs the tests of a release's SDK against the current server twice: with that SDK, as a deployed program,
// and with the current one, as a program whose dependency was updated. dir is a copy of the release's directory, and from
// is the directory whose sources are to be used.
func forEachSDK(t *testing.T, language string, test func(t *testing.T, commit, dir, from string)) {
	skipUnlessEnabled(t)
	for _, commit := range releases.Since(firstWithSDKs) {
		source, err := releases.Source(t.Context(), commit)
		require.NoError(t, err)
		for name, tree := range map[string]string{"own": source, "current": root} {
			t.Run(commit+"/"+name, func(t *testing.T) {
				copied := t.TempDir()
				require.NoError(t, os.CopyFS(copied, os.DirFS(source)))
				apply(t, copied, repairs[commit])
				if tree == root {
					apply(t, copied, adaptations[commit])
					apply(t, copied, slices.Collect(maps.Keys(outdatedLines[commit])))
				}
				test(t, commit, filepath.Join(copied, "sdk", language), filepath.Join(tree, "sdk", language))
			})
		}
	}
}

// runWithServer runs a program that finds the current server on its path.
func runWithServer(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	cmd := harness.Command(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = append(append(cmd.Environ(), env...), "PATH="+filepath.Dir(harness.Program(t))+":"+venv()+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// venv has the programs of the Python environment that the Makefile sets up.
func venv() string { return filepath.Join(root, "sdk", "python", ".venv", "bin") }

func TestPython_programsOfAReleasePassWithItsSDKAndTheCurrentOne(t *testing.T) {
	forEachSDK(t, "python", func(t *testing.T, commit, dir, from string) {
		python := filepath.Join(venv(), "python")
		env := []string{"PYTHONPATH=" + filepath.Join(from, "src"), "PYTHONPYCACHEPREFIX=" + t.TempDir(), "PYTHONDONTWRITEBYTECODE="}
		require.Contains(t, runWithServer(t, dir, env, python, "-c", "import switchyard_sdk as s; print(s.__file__)"), from)
		args := []string{"-m", "pytest", "-q", "-n", "4"}
		if names := leftOut(commit, "python", from); names != nil {
			args = append(args, "-k", "not ("+strings.Join(names, " or ")+")")
		}
		require.Contains(t, runWithServer(t, dir, env, python, args...), " passed")
	})
}

func TestTypeScript_programsOfAReleasePassWithItsSDKAndTheCurrentOne(t *testing.T) {
	forEachSDK(t, "typescript", func(t *testing.T, commit, dir, from string) {
		runWithServer(t, dir, nil, "npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund")
		if from == filepath.Join(root, "sdk", "typescript") {
			// The release's tools cannot build the current SDK, so the Makefile has built it.
			for _, part := range []string{"src", "dist"} {
				require.NoError(t, os.RemoveAll(filepath.Join(dir, part)))
				require.NoError(t, os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(from, part))))
			}
			copyFile(t, filepath.Join(from, "tsconfig.json"), filepath.Join(dir, "tsconfig.json"))
		} else {
			runWithServer(t, dir, nil, "node", "build.js")
		}
		args := []string{"vitest", "run", "--exclude", "test/packages.test.ts"}
		if names := leftOut(commit, "typescript", from); names != nil {
			args = append(args, "-t", "^(?!.*("+strings.Join(names, "|")+"))")
		}
		require.Contains(t, runWithServer(t, dir, nil, "npx", args...), " passed")
	})
}
