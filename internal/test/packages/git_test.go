//go:build linux

package packages

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// clone returns a new repository without tags whose main branch is the last commit, without changes in the working tree.
func clone(t *testing.T) string {
	dir := t.TempDir()
	run(t, "git", "init", "--initial-branch=main", dir)
	run(t, "git", "-C", dir, "pull", "--no-tags", "--update-shallow", abs(t, repository), "HEAD")
	return dir
}

func TestGo_fromAGitURLRunsTheQuickStarts(t *testing.T) {
	need(t, "git")
	const module = "github.com/switchyard-dev/switchyard"
	project, bin := t.TempDir(), t.TempDir()
	env := append(os.Environ(), "GOBIN="+bin, "CGO_ENABLED=0", "GOFLAGS=-trimpath -modcacherw", "GOPRIVATE=github.com/switchyard-dev",
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+clone(t)+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		// The machine's module cache supplies the dependencies, and does not get this commit.
		"GOMODCACHE="+t.TempDir(), "GOPROXY=file://"+run(t, "go", "env", "GOMODCACHE")+"/cache/download,"+run(t, "go", "env", "GOPROXY"))
	runGo := func(args ...string) {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = project, env
		must(t, cmd)
	}
	runGo("install", module+"/cmd/switchyard@main")
	b := emptyBox(t, bin)
	quickStart(t, b)

	program := regexp.MustCompile("(?s)```go\n(// main.go.*?)```").FindStringSubmatch(read(t, repository+"/docs/start/go-start.md"))
	require.NotNil(t, program, "the quick start for Go has no program")
	require.NoError(t, os.WriteFile(project+"/main.go", []byte(program[1]), 0o644))
	runGo("mod", "init", "shop")
	runGo("get", module+"@main")
	runGo("install", ".")
	assert.Equal(t, "charged ann 1250 cents", b.run("shop"))
}
