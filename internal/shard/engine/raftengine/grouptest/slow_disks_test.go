package grouptest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// slowVotes is a disk on which storing a term or a vote can be slow. Each ends with a sync of the directory.
type slowVotes struct {
	wal.FS
	delay atomic.Int64
}

func (s *slowVotes) SyncDir(dir string) error {
	time.Sleep(time.Duration(s.delay.Load()))
	return s.FS.SyncDir(dir)
}

func TestElection_succeedsWhenVotesTakeLongerThanItsTimeout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		disk := &slowVotes{FS: wal.OS}
		g := newGroupOf(t, 3, func(m *member) {
			m.options = func(o raftengine.Options) raftengine.Options {
				o.HeartbeatTimeout, o.ElectionTimeout = 0, 0
				return o.WithLogFS(disk)
			}
		})
		g.add("a")
		g.wantEverywhere([]string{"a"})

		// Candidate and voter write at the same time, so one write alone must outlast the timeout.
		disk.delay.Store(int64(700 * time.Millisecond))
		g.master().kill()
		g.add("b")
		g.wantEverywhere([]string{"a", "b"})
	})
}
