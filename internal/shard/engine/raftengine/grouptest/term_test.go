package grouptest

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// termlessDisk cannot write the file with the term while broken is set.
type termlessDisk struct {
	wal.FS
	broken atomic.Bool
}

func (d *termlessDisk) Create(name string) (wal.File, error) {
	if d.broken.Load() && strings.HasPrefix(filepath.Base(name), "stable") {
		return nil, syscall.EIO
	}
	return d.FS.Create(name)
}

func TestTerm_thatCannotBeStoredFailsTheMemberWithoutAPanic(t *testing.T) {
	t.Parallel()
	disks := map[*member]*termlessDisk{}
	g := newGroupOf(t, 3, func(m *member) {
		disk := &termlessDisk{FS: wal.OS}
		disks[m] = disk
		m.options = func(o raftengine.Options) raftengine.Options { return o.WithLogFS(disk) }
	})
	g.add("a")
	victim := g.replica()
	disks[victim].broken.Store(true)
	// The victim may have been elected meanwhile. The term changes only if it loses that office.
	for _, m := range g.members {
		if m != victim {
			m.kill()
		}
	}
	await.True(t, "there is no master", func() bool { return victim.engine.Status().State != engine.Master })
	for _, m := range g.members {
		if m != victim {
			m.start()
		}
	}
	require.ErrorContains(t, <-victim.fatal, "cannot persist the term")
	victim.kill()
	disks[victim].broken.Store(false)
	victim.start()
	g.add("b")
	g.wantEverywhere([]string{"a", "b"})
}
