package grouptest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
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
				// Usually the master has rebuilt itself by now. But a compaction may have replaced the
				// damaged tables first, or some of them, so all that is certain is that none remains.
				await.True(t, "the former master is intact", func() bool {
					master.revive()
					v, err := master.engine.VerifyFiles(t.Context(), 0, 0)
					return err == nil && v.RowsDamage == "" && master.votes()
				})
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
	tmp := filepath.Join(t.TempDir(), "table")
	await.True(t, "a table is damaged", func() (spoiled bool) {
		paths, err := filepath.Glob(filepath.Join(pattern, "*.sst"))
		require.NoError(t, err)
		for _, path := range paths {
			// A compaction or a snapshot may be removing it.
			if b, err := os.ReadFile(path); err == nil && len(b) > 0 {
				b[len(b)/2] ^= 4
				require.NoError(t, os.WriteFile(tmp, b, 0o600))
				spoiled = os.Rename(tmp, path) == nil || spoiled
			}
		}
		return spoiled
	})
}
