//go:build unix

package archive

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCreate_leavesEverythingToTheOwnerOfTheDirectory(t *testing.T) {
	dir := t.TempDir()
	owner := os.Geteuid()
	if os.Chown(dir, 65534, 65534) == nil { // Only root can.
		owner = 65534
	}
	newTable(1, 5).backUp(t, &Archive{Location: directory(filepath.Join(dir, "new", "location"))})
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		require.NoError(t, err)
		assert.EqualValues(t, owner, info.Sys().(*syscall.Stat_t).Uid, path)
		return nil
	}))
}
