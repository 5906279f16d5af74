package grouptest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

// TestDamage_ofTheMastersTableIsNotCopied: the master has its rows in the cache, so nothing but the
// sending of a snapshot reads the damaged block.
func TestDamage_ofTheMastersTableIsNotCopied(t *testing.T) {
	t.Parallel()
	for name, shared := range map[string]bool{"the rows share it": true, "only the snapshot has it": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGroupOf(t, 3, func(m *member) { m.options = smallLog })
			want := g.outrun("a")
			g.wantEverywhere(want)
			was, master, empty := g.identities(), g.master(), g.replica()
			empty.lose()
			spoilTables(t, filepath.Join(master.dir, "snapshots", "*", "rows"))
			if shared {
				spoilTables(t, filepath.Join(master.dir, "rows*"))
			}
			empty.start()
			g.wantRebuilt(was, func(m *member) bool { return m == empty })
			rows, snapshot, err := raftengine.CheckTables(filepath.Join(empty.dir, "log"))
			require.NoError(t, err)
			require.Empty(t, rows+snapshot)
			if shared {
				// On a busy machine another member may have been elected before this one sent anything.
				if g.master() != master {
					_, _ = master.engine.VerifyFiles(testContext(t), 0, 0)
				}
				g.wantRebuilt(was, func(m *member) bool { return m == master })
			} else {
				require.Empty(t, master.fatal)
			}
			g.wantEverywhere(want)
		})
	}
}

// spoilTables replaces the tables in the directories that match with damaged copies. Other links to
// them, and files that are open, stay intact.
func spoilTables(t *testing.T, pattern string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(pattern, "*.sst"))
	require.NoError(t, err)
	spoiled, tmp := 0, filepath.Join(t.TempDir(), "table")
	for _, path := range paths {
		// A compaction or a snapshot may be removing it.
		if b, err := os.ReadFile(path); err == nil && len(b) > 0 {
			b[len(b)/2] ^= 4
			require.NoError(t, os.WriteFile(tmp, b, 0o600))
			if os.Rename(tmp, path) == nil {
				spoiled++
			}
		}
	}
	require.NotZero(t, spoiled)
}
