package pgengine

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/enginetest"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestGroup_isLinearizable(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	var members []enginetest.Member
	for _, id := range []string{"a", "b", "c"} {
		var m *member
		members = append(members, enginetest.Member{
			Member: engine.Member{ID: id, Voter: true},
			Start: func(machine engine.Machine) engine.Engine {
				m = join(t, db, id, func(o *Options) { o.Machine, o.CheckpointBytes, o.Silence = machine, 2<<10, time.Second })
				return m.Engine
			},
			Kill: func() { m.crash() },
		})
	}
	enginetest.RunGroup(t, members)
}

// The messages of a commit are Parse, Bind, Describe, Execute and Sync, and the answers to these.
const commitMessages = "PBDES12nCZ"

func TestCommit_takesEffectOnceWhereverItsConnectionIsCut(t *testing.T) {
	t.Parallel()
	for _, hang := range []bool{false, true} {
		t.Run(fmt.Sprint("the server hears nothing of it: ", hang), func(t *testing.T) {
			t.Parallel()
			p := newProxy(t, pgtest.Shared(t))
			db := fresh(t, p.url)
			m := bootstrap(t, db, "a", func(o *Options) { o.Silence = 2 * time.Second })
			var want []string
			for after := range len(commitMessages) + 1 {
				// Text that cannot be compressed stands in the statement as it is.
				item := noise(32)
				trap := &trap{text: item, after: after, hang: hang, sprung: make(chan string, 1)}
				p.trap.Store(trap)
				m.must("add", item)
				assert.Equal(t, commitMessages[:after], <-trap.sprung)
				want = append(want, item)
				require.Equal(t, want, m.items())
			}
			require.NoError(t, m.Close(t.Context()))
			assert.Equal(t, want, join(t, db, "b", longTimeouts).items())
		})
	}
}

func TestTakeOver_succeedsWhereverItsConnectionIsCut(t *testing.T) {
	t.Parallel()
	p := newProxy(t, pgtest.Shared(t))
	db := fresh(t, p.url)
	m := bootstrap(t, db, "a")
	m.must("add", "kept")
	for after := range len(commitMessages) + 1 {
		require.NoError(t, m.Close(t.Context()))
		trap := &trap{text: "WITH first AS", after: after, hang: true, sprung: make(chan string, 1)}
		p.trap.Store(trap)
		m = join(t, db, "a")
		assert.Equal(t, commitMessages[:after], <-trap.sprung)
		require.Equal(t, []string{"kept"}, m.items())
	}
}

func TestFence_stopsAMasterThatStillBelievesItLeads(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	p := newProxy(t, server)
	db := fresh(t, p.url)
	old := bootstrap(t, db, "old", longTimeouts)
	old.must("add", "before")

	p.frozen.Lock()
	write, read := old.start("add", "from the old master"), make(chan error, 1)
	go func() { read <- old.ReadBarrier(t.Context()) }()
	db.URL = server.URL()
	next := join(t, db, "next")
	next.must("add", "after")
	assert.Equal(t, engine.Master, old.Status().State)
	// The entries on which the old master would build are gone by the time that it is heard.
	await.NoError(t, "the journal is pruned", func() error {
		if t := next.serving(); t != nil {
			return t.checkpoint(t.ctx, true)
		}
		return errNoRows
	})
	p.frozen.Unlock()

	assert.Error(t, <-write)
	assert.ErrorIs(t, <-read, shard.NonMaster)
	old.await(engine.Replica)
	assert.Equal(t, []string{"before", "after"}, next.items())
}

func TestFence_refusesEveryWriteOfAnEarlierTerm(t *testing.T) {
	t.Parallel()
	config := fresh(t, pgtest.Shared(t).URL())
	a, b := bootstrap(t, config, "a", longTimeouts), join(t, config, "b", longTimeouts)
	a.must("add", noise(10_000))
	old := a.serving()
	require.NoError(t, a.HandOver(t.Context(), "b"))
	b.await(engine.Master)
	b.must("note", "b")
	ctx, db, last := t.Context(), a.db, old.lastConfirmed()
	saved, err := db.Checkpoint(ctx)
	require.NoError(t, err)

	next := pgdb.Entry{Position: last}
	next.Seq++
	assert.ErrorIs(t, db.Append(ctx, &next), pgdb.ErrFenced)
	assert.ErrorIs(t, db.TakeOver(ctx, last, 1, "a", a.Status().Group), pgdb.ErrFenced)
	assert.ErrorIs(t, db.WriteChunks(ctx, last.Writer, 1, 0, make([]byte, pgdb.ChunkBytes)), pgdb.ErrFenced)
	assert.ErrorIs(t, db.SaveCheckpoint(ctx, pgdb.Checkpoint{ID: 1 << 62}, last, []int64{}, 0), pgdb.ErrFenced)
	deleted, err := db.DeleteFile(ctx, last.Writer, saved.ID, old.fs.files()[0])
	assert.NoError(t, err)
	assert.Zero(t, deleted)
	assert.NoError(t, db.Prune(ctx, last.Writer, pgdb.Checkpoint{ID: saved.ID, From: 1 << 62}, 0))
	assert.NoError(t, db.SaveSummary(ctx, last, 1<<62, nil))
	assert.Less(t, query[int64](t, config, "SELECT commands FROM @.summary"), int64(10))
	b.must("add", "goes on")
	assert.Len(t, b.items(), 2)
}

func TestMaster_handsOverToAMemberThatReachesMoreNodes(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	var reach atomic.Int64
	reach.Store(3)
	calm := func(o *Options) { o.Silence = 2 * time.Second }
	bootstrap(t, db, "a", func(o *Options) { o.Reach = func() int { return int(reach.Load()) } }, calm).must("add", "x")
	b := join(t, db, "b", func(o *Options) { o.Reach = func() int { return 2 } }, calm)
	reach.Store(1)
	assert.Equal(t, []string{"x"}, b.items())
}

func TestCrashOfPostgreSQL_losesNothing(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	m := bootstrap(t, fresh(t, server.URL()), "a", func(o *Options) { o.CheckpointBytes = 32 << 10 })
	var want []string
	for range 2 {
		for range 20 {
			want = append(want, noise(10_000))
			m.must("add", want[len(want)-1])
		}
		require.NoError(t, server.Kill())
		await.True(t, "the master steps down", func() bool { s := m.Status(); return s.State == engine.Replica && s.Warning != "" })
		require.NoError(t, server.Restart())
		require.True(t, slices.Equal(want, m.items()))
	}
}

func withStandby(t *testing.T, synchronous bool) (primary, standby *pgtest.Server, db pgdb.Config) {
	primary = pgtest.New(t)
	standby, err := primary.Standby("", synchronous)
	require.NoError(t, err)
	return primary, standby, fresh(t, pgtest.Failover(primary, standby))
}

func TestFailover_toASynchronousStandbyLosesNothing(t *testing.T) {
	t.Parallel()
	primary, standby, db := withStandby(t, true)
	execute(t, db, "ALTER ROLE CURRENT_USER SET client_min_messages = error")
	a := bootstrap(t, db, "a", func(o *Options) { o.Silence = 2 * time.Second })
	b := join(t, db, "b", longTimeouts)
	a.must("add", "acknowledged")

	// PostgreSQL reports success for a commit whose wait for the standby is cancelled.
	require.NoError(t, standby.Lag())
	done := a.start("add", "waiting")
	await.True(t, "commits are visible on the primary alone", func() bool {
		query[int](t, db, "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
		return len(done) > 0 || query[int](t, db, "SELECT max(seq) - max(confirmed) FROM @.journal") > 3
	})
	require.NoError(t, primary.Kill())
	require.NoError(t, standby.Promote())
	err := <-done
	a.must("add", "later")
	items := a.items()
	assert.Subset(t, items, []string{"acknowledged", "later"})
	assert.True(t, err != nil || slices.Contains(items, "waiting"), "an acknowledged command is lost")
	b.await(engine.Replica)
}

func TestFailover_isNotUndoneByTheReturnOfTheFormerPrimary(t *testing.T) {
	t.Parallel()
	primary, standby, db := withStandby(t, true)
	a := bootstrap(t, db, "a", longTimeouts)
	a.must("add", "before")
	require.NoError(t, primary.Kill())
	require.NoError(t, standby.Promote())
	a.must("add", "after")
	require.NoError(t, primary.Restart())
	a.db.Reconnect()
	l, err := a.db.Look(t.Context(), a.serving().lastConfirmed())
	require.NoError(t, err)
	require.Equal(t, []bool{false}, l.Lacks)
	require.NoError(t, a.serving().checkpoint(t.Context(), true))
	assert.Equal(t, []string{"before", "after"}, a.items())
}

func TestFailover_thatLosesCommitsStopsTheGroupUntilThatIsAccepted(t *testing.T) {
	t.Parallel()
	for _, witness := range []string{"the master", "another member"} {
		t.Run(witness, func(t *testing.T) {
			t.Parallel()
			primary, standby, db := withStandby(t, false)
			a := bootstrap(t, db, "a")
			a.must("add", "kept")
			require.NoError(t, standby.CatchUp())
			require.NoError(t, standby.Lag())
			a.must("add", "lost")
			knows := a
			if witness != "the master" {
				require.NoError(t, a.ReadBarrier(t.Context()))
				knows = join(t, db, "b", longTimeouts)
				await.True(t, "b has looked", func() bool { return knows.Status().Logged == 2 })
				a.crash()
			}
			require.NoError(t, primary.Kill())
			require.NoError(t, standby.Promote())
			// One that knows nothing of it may take over meanwhile, and stops too.
			newcomer := join(t, db, "c")
			knows.await(engine.Damaged)
			newcomer.await(engine.Damaged)
			assert.Equal(t, shard.LostCommits, newcomer.Status().WarningCode)
			assert.ErrorIs(t, <-newcomer.start("add", "refused"), shard.NonMaster)

			newcomer.acceptLoss()
			knows.await(engine.Failed)
			newcomer.await(engine.Failed)
			again := join(t, db, "d")
			assert.Equal(t, []string{"kept"}, again.items())
			assert.Positive(t, engine.Generation(again.Status().Group))
		})
	}
}

func TestSingleNode_refusesASchemaThatAnotherIsUsing(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	single := func(o *Options) { o.ClusterID, o.Silence = "", time.Minute }
	first := join(t, db, "", single)
	o := options(t, db, "")
	single(&o)
	_, err := Open(t.Context(), o)
	assert.ErrorContains(t, err, "another server is using it")
	first.must("add", "still serves")
	_, err = first.db.Drop(t.Context())
	assert.ErrorContains(t, err, "stop its nodes first")
}
