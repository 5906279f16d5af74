package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func saying(word string) string { return fmt.Sprintf("package main\nfunc main() { print(%q) }", word) }

// newTree returns a source tree behind a symbolic link and without git history, and the only file of its program.
func newTree(t *testing.T) (root, file string) {
	root = filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Symlink(t.TempDir(), root))
	file = filepath.Join(root, Server, "main.go")
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(root, "go.mod"), []byte("module example.com/tree\n"), 0o600))
	require.NoError(t, os.WriteFile(file, []byte(saying("first")), 0o600))
	return root, file
}

func says(t *testing.T, program, want string) {
	t.Helper()
	out, err := Command(t.Context(), program).CombinedOutput()
	require.NoError(t, err)
	require.Equal(t, want, string(out))
}

func TestBuild_linksOnceForAllAndAgainAfterAChange(t *testing.T) {
	t.Parallel()
	root, file := newTree(t)
	var built [3]os.FileInfo
	var all sync.WaitGroup
	for i := range built {
		all.Go(func() {
			program, err := buildShared(root, Server)
			assert.NoError(t, err)
			built[i], _ = os.Stat(program)
		})
	}
	all.Wait()
	require.True(t, os.SameFile(built[0], built[1]) && os.SameFile(built[0], built[2]))

	require.NoError(t, os.WriteFile(file, []byte(saying("second")), 0o600))
	program, err := buildShared(root, Server)
	require.NoError(t, err)
	says(t, program, "second")

	require.NoError(t, os.WriteFile(file, []byte("broken"), 0o600))
	_, err = buildShared(root, Server)
	require.ErrorContains(t, err, "main.go")
}

func TestBuildVariant_leavesTheTreeAsItIs(t *testing.T) {
	t.Parallel()
	root, file := newTree(t)
	program := filepath.Join(t.TempDir(), "variant")
	require.NoError(t, BuildVariant(t.Context(), root, program, map[string]string{file: saying("other")}, Server))
	says(t, program, "other")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, saying("first"), string(text))
}
