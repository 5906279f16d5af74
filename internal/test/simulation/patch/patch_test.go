package patch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// toolchain makes sources that have just the texts which the edits look for.
func toolchain(t *testing.T) (root string) {
	root = t.TempDir()
	texts := map[string]string{}
	for _, e := range edits {
		texts[e.file] += strings.Repeat(e.old+"\n", e.count)
	}
	for file, text := range texts {
		path := filepath.Join(root, "src", file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return root
}

func TestGenerate_refusesOtherReleasesOfGo(t *testing.T) {
	root := toolchain(t)
	for _, version := range []string{Fits, Fits + ".8", Fits + "rc1"} {
		_, err := Generate(root, version)
		require.NoError(t, err, version)
	}
	for _, version := range []string{"go1.25.3", "go1.99", Fits + "0", "devel"} {
		_, err := Generate(root, version)
		require.ErrorContains(t, err, "but the toolchain is "+version)
	}
}

func TestGenerate_namesAFileThatHasChangedAndLeavesItAlone(t *testing.T) {
	root := toolchain(t)
	path := filepath.Join(root, "src", "runtime", "sema.go")
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	files, err := Generate(root, Fits)
	require.NoError(t, err)
	require.Contains(t, files[path], "SimTime")
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, before, after)

	require.NoError(t, os.WriteFile(path, append(before, before...), 0o600))
	_, err = Generate(root, Fits)
	require.ErrorContains(t, err, "runtime/sema.go has")
}
