package grouptest

import (
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirectory_isReadableByItsOwnerOnly(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 1)
	g.add("a")
	m := g.members[0]
	m.kill()
	require.NoError(t, filepath.Walk(m.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && path != m.dir && info.Mode()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
}
