//go:build linux

package packages

import (
	"debug/buildinfo"
	"debug/elf"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestArchive_runsTheQuickStart(t *testing.T) {
	need(t)
	dir := unpackArchive(t)
	program, err := elf.Open(dir + "/switchyard")
	require.NoError(t, err)
	defer program.Close()
	assert.Nil(t, program.Section(".interp"), "the program is not static")
	quickStart(t, emptyBox(t, dir))
}

// It installs the last commit, without changes in the working tree.
func TestGoInstall_fromAGitURLRunsTheQuickStart(t *testing.T) {
	need(t, "git")
	origin, bin := t.TempDir(), t.TempDir()
	run(t, "git", "init", "--bare", "--initial-branch=main", origin)
	run(t, "git", "-C", origin, "fetch", "--update-shallow", abs(t, repository), "HEAD:main")
	install := exec.Command("go", "install", "-trimpath", "-modcacherw", "github.com/switchyard-dev/switchyard/cmd/switchyard@main")
	install.Dir = t.TempDir()
	install.Env = append(os.Environ(), "GOBIN="+bin, "CGO_ENABLED=0", "GOPRIVATE=github.com/switchyard-dev", "GIT_ALLOW_PROTOCOL=file",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+origin+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/switchyard-dev/switchyard",
		// The machine's module cache supplies the dependencies, and does not get this commit.
		"GOMODCACHE="+t.TempDir(), "GOPROXY=file://"+run(t, "go", "env", "GOMODCACHE")+"/cache/download,"+run(t, "go", "env", "GOPROXY"))
	must(t, install)
	quickStart(t, emptyBox(t, bin))
}

func TestRelease_hasAChecksumForEachFileAndIsReproducible(t *testing.T) {
	need(t)
	again := t.TempDir()
	must(t, release(again))
	check := exec.Command("sha256sum", "--check", "--strict", "SHA256SUMS")
	check.Dir = again
	files, err := os.ReadDir(again)
	require.NoError(t, err)
	assert.Len(t, strings.Split(must(t, check), "\n"), len(files)-1)
	for _, suffix := range []string{".tar.gz", ".deb", ".rpm", ".docker.tar", ".cdx.json"} {
		first := artifact(t, suffix)
		run(t, "cmp", first, filepath.Join(again, filepath.Base(first)))
	}
}

func TestSBOM_listsTheModulesOfTheProgram(t *testing.T) {
	need(t)
	var bom struct {
		Components []struct{ Name, Version string }
	}
	require.NoError(t, json.Unmarshal([]byte(read(t, artifact(t, ".cdx.json"))), &bom))
	info, err := buildinfo.ReadFile(unpackArchive(t) + "/switchyard")
	require.NoError(t, err)
	require.NotEmpty(t, info.Deps)
	for _, m := range info.Deps {
		assert.Contains(t, bom.Components, struct{ Name, Version string }{m.Path, m.Version})
	}
}

func TestWorkflows_passActionlint(t *testing.T) {
	need(t, "actionlint")
	lint := exec.Command("actionlint")
	lint.Dir = repository
	must(t, lint)
}
