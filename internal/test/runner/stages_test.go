package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStages_goOnAfterAFailureEndWithItAndResume(t *testing.T) {
	script, err := filepath.Abs("../../../scripts/stages.sh")
	require.NoError(t, err)
	dir := t.TempDir()
	const makefile = "bad:\n\t@test -e mended || { echo the cause; false; }\ngood:\n\t@echo good runs\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "Makefile"), []byte(makefile), 0o600))
	stages := func(state string) (string, error) {
		cmd := exec.Command(script, "verify", "bad", "good")
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "RESUME=" + state}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	out, err := stages("one")
	require.Error(t, err, out)
	_, end, _ := strings.Cut(out, "good runs")
	assert.Regexp(t, `(?s)bad +\d+:\d\d +FAILED.*good +\d+:\d\d +ok.*the cause`, end)

	out, _ = stages("two")
	assert.Contains(t, out, "good runs", "it has passed only on another tree")

	require.NoError(t, os.WriteFile(filepath.Join(dir, "mended"), nil, 0o600))
	out, err = stages("two")
	require.NoError(t, err, out)
	assert.NotContains(t, out, "good runs")
}
