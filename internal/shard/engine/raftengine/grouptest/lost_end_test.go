package grouptest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

func TestDamage_aMemberWhoseLogHasLostItsEndDoesNotVote(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	g.add("a")
	g.wantEverywhere([]string{"a"})
	m := g.replica()
	m.kill()
	earlier := copyOf(t, m)
	m.start()
	g.add("b")
	g.wantEverywhere([]string{"a", "b"})
	for _, m := range g.members {
		m.kill()
	}

	// Log and rows lose everything since then. Only the note of what is committed remains.
	log := filepath.Join(m.dir, "log")
	require.NoError(t, errors.Join(
		os.Rename(filepath.Join(log, "committed"), filepath.Join(earlier, "log", "committed")),
		os.RemoveAll(m.dir), os.CopyFS(m.dir, os.DirFS(earlier))))
	report, err := raftengine.CheckLog(log)
	require.NoError(t, err)
	require.Contains(t, report.Damage, "had been synced")
	require.ErrorIs(t, raftengine.MayTruncateLog(log), raftengine.ErrReplicated)
	m.start()
	require.Equal(t, engine.Damaged, m.engine.Status().State)

	m.kill()
	_, err = raftengine.Recover(m.dir, raftengine.RecoverOptions{Repair: true})
	require.NoError(t, err)
	m.start()
	g.wantEverywhere([]string{"a"})
}
