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

// checkSums verifies that each file of a release has its checksum.
func checkSums(t *testing.T, dir string) {
	check := exec.Command("sha256sum", "--check", "--strict", "SHA256SUMS")
	check.Dir = dir
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, strings.Split(must(t, check), "\n"), len(files)-1)
}

func TestRelease_hasAChecksumForEachFileAndIsReproducible(t *testing.T) {
	need(t)
	again := t.TempDir()
	must(t, release(again))
	checkSums(t, again)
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
