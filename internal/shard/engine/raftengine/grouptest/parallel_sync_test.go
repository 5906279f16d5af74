package grouptest

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// steered is a member whose syncs and clock the test controls. It causes no election until it is restarted.
type steered struct {
	*member
	wal.FS
	gate  atomic.Pointer[syncGate]
	clock atomic.Int64
}

// syncGate holds the syncs of a log until open is called.
type syncGate struct {
	// powerCut makes the writes vanish and the syncs fail.
	powerCut bool
	reached  atomic.Bool
	opened   chan struct{}
	open     func()
}

// newSteeredGroup returns an idle group with the row "a". The first member is the master.
func newSteeredGroup(t *testing.T, n int) (g *group, all []*steered) {
	g = newGroupOf(t, n, func(m *member) {
		s := &steered{member: m, FS: wal.OS}
		all = append(all, s)
		m.options = func(o raftengine.Options) raftengine.Options {
			o.HeartbeatTimeout, o.ElectionTimeout, o.StallTimeout = time.Minute, time.Minute, 10*time.Minute
			o.Now = func() time.Time { return time.Unix(1, s.clock.Load()) }
			return o.WithLogFS(s)
		}
	})
	g.add("a")
	g.wantEverywhere([]string{"a"})
	return g, all
}

// restart starts members again as ordinary ones, which elect a master.
func restart(all ...*steered) {
	for _, s := range all {
		s.kill()
		s.options = nil
		s.start()
	}
}

func (s *steered) holdSyncs(powerCut bool) *syncGate {
	g := &syncGate{powerCut: powerCut, opened: make(chan struct{})}
	g.open = sync.OnceFunc(func() { close(g.opened) })
	s.t.Cleanup(g.open)
	s.gate.Store(g)
	return g
}

func (s *steered) Open(name string, write bool) (wal.File, error) {
	f, err := s.FS.Open(name, write)
	if err != nil || filepath.Ext(name) != ".seg" {
		return f, err
	}
	return steeredFile{f, s}, nil
}

type steeredFile struct {
	wal.File
	s *steered
}

func (f steeredFile) WriteAt(b []byte, off int64) (int, error) {
	if g := f.s.gate.Load(); g != nil && g.powerCut {
		return len(b), nil
	}
	return f.File.WriteAt(b, off)
}

func (f steeredFile) Sync() error {
	if g := f.s.gate.Load(); g != nil {
		g.reached.Store(true)
		<-g.opened
		if g.powerCut {
			return syscall.EIO
		}
	}
	return f.File.Sync()
}

// begin proposes a row without waiting for the answer.
func (s *steered) begin(name string) <-chan error {
	done := make(chan error, 1)
	s.engine.Propose(engine.Command{Function: "add", Bucket: 1, Args: []byte(name)}, func(_ []byte, err error) { done <- err })
	return done
}

// confirmed returns the last entry that another member has confirmed to this master.
func (m *member) confirmed(other *steered) uint64 {
	all := m.engine.Status().Members
	return all[slices.IndexFunc(all, func(o engine.Member) bool { return o.ID == other.id })].Acknowledged
}

// stays checks a condition during many round trips to another member, which give a mistake time to show.
func (m *member) stays(other *steered, what string, ok func() bool) {
	m.t.Helper()
	for range 30 {
		_, _, _ = m.tr.Identify(other.id, other.address)
		require.True(m.t, ok(), what)
	}
}

func TestParallelSync_allMembersSyncAtTheSameTime(t *testing.T) {
	t.Parallel()
	_, m := newSteeredGroup(t, 3)
	gates := []*syncGate{m[0].holdSyncs(false), m[1].holdSyncs(false), m[2].holdSyncs(false)}
	done := m[0].begin("b")
	for _, gate := range gates {
		await.True(t, "the member syncs", gate.reached.Load)
	}
	gates[0].open()
	m[0].stays(m[1], "one sync is no majority", func() bool { return len(done) == 0 })
	gates[1].open()
	require.NoError(t, <-done)
}

// The master loses an entry that one replica has synced. The entry may survive or not, but no member may
// have taken it for committed: that one would refuse the next master, or find its own log too short.
func TestParallelSync_aPowerCutOfTheMasterLosesNothingCommitted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ reconnects, survives bool }{
		"the entry is replaced": {},
		// After a new connection, entries travel outside the pipeline.
		"the entry survives on a replica that reconnected": {reconnects: true, survives: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g, m := newSteeredGroup(t, 3)
			master, has, lacks := m[0], m[1], m[2]
			lacks.kill()
			if c.reconnects {
				has.kill()
			}
			before := master.engine.Status().Committed
			gate := master.holdSyncs(true)
			done := master.begin("b")
			if c.reconnects {
				has.start()
			}
			await.True(t, "the replica has synced", func() bool { return master.confirmed(has) > before })
			uncommitted := func() bool { return max(master.engine.Status().Committed, has.engine.Status().Committed) == before }
			master.stays(has, "nothing is committed before the master's sync", uncommitted)
			gate.open()
			require.ErrorIs(t, <-done, shard.StoreFailed)
			require.True(t, uncommitted(), "nothing is committed after a failed sync")
			has.kill()

			first, last, want := lacks, has, []string{"a", "c"}
			if c.survives {
				first, last, want = has, lacks, []string{"a", "b", "c"}
			}
			restart(master, first)
			g.add("c")
			restart(last)
			g.wantEverywhere(want)
		})
	}
}

func TestParallelSync_aFormerMasterConfirmsNothingUnsynced(t *testing.T) {
	t.Parallel()
	g, m := newSteeredGroup(t, 3)
	old := m[0]
	before := old.engine.Status()
	gate := old.holdSyncs(true)
	old.begin("b")
	await.True(t, "the replicas have synced", func() bool { return min(old.confirmed(m[1]), old.confirmed(m[2])) > before.Logged })
	old.cut.Store(true)
	restart(m[1], m[2])
	g.add("c", old.member)
	old.cut.Store(false)
	next := g.master(old.member)
	await.True(t, "the old master hears of the new term", func() bool {
		_ = next.tr.Heartbeat(old.engine.Identity(), old.address, next.engine.Status().Term)
		return !old.engine.Leads(before.Term)
	})
	next.stays(old, "it follows no one before its sync", func() bool { return old.engine.Status().Term == before.Term && next.confirmed(old) == 0 })
	gate.open()
	<-old.down
	restart(old)
	g.wantEverywhere([]string{"a", "b", "c"})
}

func TestParallelSync_aSoleVoterSyncsBeforeItCommits(t *testing.T) {
	t.Parallel()
	g, m := newSteeredGroup(t, 3)
	master, other := m[0], m[1]
	require.NoError(t, master.engine.AddMember(testContext(t), engine.Member{ID: other.id, Address: other.address}))
	await.True(t, "the member has given up its vote", func() bool { return !other.votes() })
	g.add("after the change")
	for _, write := range []func() error{
		// This entry leaves the master as the only voter, so it needs no answer either.
		func() error {
			return master.engine.RemoveMember(testContext(t), m[2].id)
		},
		func() error { return master.propose("b") },
	} {
		before := master.engine.Status().Committed
		gate := master.holdSyncs(false)
		done := make(chan error, 1)
		go func() { done <- write() }()
		await.True(t, "the master syncs", gate.reached.Load)
		master.stays(other, "nothing is committed", func() bool { return master.engine.Status().Committed == before })
		gate.open()
		require.NoError(t, <-done)
	}
}
