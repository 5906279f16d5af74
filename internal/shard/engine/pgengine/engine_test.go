package pgengine

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/enginetest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestEngine_conforms(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"directly":          func(t *testing.T) string { return pgtest.Shared(t).URL() },
		"through PgBouncer": func(t *testing.T) string { return pgtest.NewPooler(t, pgtest.Shared(t)).URL() },
	} {
		t.Run(name, func(t *testing.T) {
			url := url(t)
			enginetest.Run(t, true, func(t *testing.T) enginetest.Open {
				db := fresh(t, url)
				return func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
					return Open(ctx, Options{Database: db, Machine: m, ReplicaSet: "s", BucketCount: 8, Silence: time.Minute})
				}
			})
		})
	}
}

func TestGroup_anyMemberGoesOnFromTheDatabase(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	small := func(o *Options) { o.CheckpointBytes = 64 << 10 }
	m := bootstrap(t, db, "n0", small, longTimeouts)
	var want []string
	for round := range 6 {
		// Some rows are in tables, and the last ones only in the journal.
		for range 25 {
			want = append(want, noise(20_000))
			m.must("add", want[len(want)-1])
		}
		name := "n" + strconv.Itoa(round+1)
		switch round % 3 {
		case 0:
			m.crash()
			require.NoError(t, join(t, db, "brief", small, func(o *Options) { o.Silence = 3 * time.Second }).leadAndClose())
			m = join(t, db, name, small, longTimeouts)
		case 1:
			next := join(t, db, name, small, longTimeouts)
			require.NoError(t, m.HandOver(t.Context(), name))
			assert.ErrorIs(t, <-m.start("add", "late"), shard.NonMaster)
			require.NoError(t, m.Close(t.Context()))
			m = next
		case 2:
			require.NoError(t, m.Close(t.Context()))
			m = join(t, db, name, small, longTimeouts)
		}
		require.True(t, slices.Equal(want, m.items()), "round %d", round)
	}
}

func TestCheckpoint_ofAMasterThatHasWrittenNothingKeepsTheRows(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	m := bootstrap(t, db, "a", longTimeouts)
	m.must("add", "kept")
	for _, flush := range []bool{false, true, false} {
		require.NoError(t, m.Close(t.Context()))
		m = join(t, db, "a", longTimeouts)
		require.Equal(t, []string{"kept"}, m.items())
		require.NoError(t, m.serving().checkpoint(t.Context(), flush))
	}
	m.crash()
	assert.Equal(t, []string{"kept"}, join(t, db, "b").items())
}

func TestView_thatOutlastsItsTermSendsItsCallerToTheNextMaster(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	a := bootstrap(t, db, "a", longTimeouts)
	join(t, db, "b", longTimeouts)
	// The first block may be cached, because it has the rows of bucket 0 too.
	for range 4 {
		a.must("add", noise(100_000))
	}
	require.NoError(t, a.serving().checkpoint(t.Context(), true))
	fs := a.serving().fs
	err := a.View(t.Context(), func(r engine.Reader) error {
		require.NoError(t, a.HandOver(t.Context(), "b"))
		for i := range fs.cache {
			fs.cache[i].Store(nil)
		}
		err := scan(r, new([]string))
		assert.ErrorIs(t, err, shard.NonMaster)
		assert.NotErrorIs(t, err, context.Canceled)
		return nil
	})
	assert.ErrorIs(t, err, shard.NonMaster)
}

func (m *member) leadAndClose() error {
	m.await(engine.Master)
	return m.Close(m.t.Context())
}

func TestGroup_othersKnowBucketZeroAndNoRows(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	b := join(t, db, "b", longTimeouts)
	assert.Equal(t, engine.Starting, b.Status().State)
	assert.Empty(t, b.Status().Members)
	a := bootstrap(t, db, "a", longTimeouts)
	a.must("note", "hello")
	await.True(t, "b has the summary", func() bool { return b.list.note.Load() == "hello" && b.Status().Master == "a" })
	assert.ErrorIs(t, b.View(t.Context(), func(engine.Reader) error { return nil }), shard.OutOfSync)
	assert.ErrorIs(t, b.LeaseBarrier(t.Context()), shard.OutOfSync)
	assert.ErrorIs(t, b.ReadBarrier(t.Context()), shard.NonMaster)

	assert.NoError(t, a.AddMember(t.Context(), engine.Member{ID: "b", Voter: true}))
	assert.ErrorIs(t, a.AddMember(t.Context(), engine.Member{ID: "c", Voter: true}), shard.InvalidConfig)
	assert.ErrorIs(t, a.RemoveMember(t.Context(), "b"), shard.InvalidConfig)
	require.NoError(t, b.Close(t.Context()))
	assert.ErrorIs(t, a.HandOver(t.Context(), ""), shard.UnreachableReplica)
	assert.Len(t, a.Status().Members, 1)
	a.must("add", "still the master")
}

func TestView_outlastsTheCompactionOfItsTables(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	m := bootstrap(t, db, "a", longTimeouts)
	var want, got []string
	for range 20 {
		want = append(want, noise(50_000))
		m.must("add", want[len(want)-1])
	}
	compact := func() {
		require.NoError(t, m.serving().rows.Compact(t.Context(), []byte{0}, []byte{1}, false))
		require.NoError(t, m.serving().checkpoint(t.Context(), true))
	}
	compact()
	require.NoError(t, m.LongView(t.Context(), func(r engine.Reader) error {
		m.must("clear", "")
		compact()
		assert.Zero(t, query[int](t, db, "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND query LIKE '%"+db.Schema+"%'"))
		return scan(r, &got)
	}))
	assert.True(t, slices.Equal(want, got))
	assert.Empty(t, m.items())
}

func TestDamage_isNeverServed(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]string{
		"an entry is missing":       "DELETE FROM @.journal WHERE seq = (SELECT max(seq) FROM @.journal WHERE body IS NOT NULL) AND seq < (SELECT max(seq) FROM @.journal)",
		"an entry has changed":      "UPDATE @.journal SET body = set_byte(body, 7, get_byte(body, 7) # 1) WHERE body IS NOT NULL",
		"the checkpoint is changed": "UPDATE @.checkpoint SET body = body || 'x'::bytea",
		"a file is missing":         "DELETE FROM @.chunks",
		"a chunk is missing":        "DELETE FROM @.chunks WHERE n = 2",
		"a chunk has changed":       "UPDATE @.chunks SET data = set_byte(data, 7, get_byte(data, 7) # 1) WHERE n = 2",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := fresh(t, pgtest.Shared(t).URL())
			a := bootstrap(t, db, "a", longTimeouts)
			a.must("add", noise(300_000))
			require.NoError(t, a.serving().checkpoint(t.Context(), true))
			a.must("add", "in the journal")
			require.NoError(t, a.ReadBarrier(t.Context()))
			a.crash()
			execute(t, db, damage)
			b := join(t, db, "b")
			await.True(t, "the damage is reported", func() bool {
				require.Error(t, b.View(t.Context(), func(r engine.Reader) error { return scan(r, new([]string)) }))
				return strings.Contains(b.Status().Warning, "stored data is")
			})
		})
	}
}

func TestVerifyFiles_findsAChangedChunk(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	m := bootstrap(t, db, "a", longTimeouts)
	m.must("add", noise(100_000))
	require.NoError(t, m.serving().checkpoint(t.Context(), true))
	v, err := m.VerifyFiles(t.Context(), 0, 0)
	require.NoError(t, err)
	assert.Zero(t, v)
	execute(t, db, "UPDATE @.chunks SET data = set_byte(data, 7, get_byte(data, 7) # 1) WHERE n = 2")
	v, err = m.VerifyFiles(t.Context(), 0, 0)
	require.NoError(t, err)
	assert.Contains(t, v.RowsDamage, "is damaged")
	assert.Contains(t, m.Status().Warning, v.RowsDamage)
}

func TestEngine_stopsAtACommandThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	m := bootstrap(t, fresh(t, pgtest.Shared(t).URL()), "a", longTimeouts)
	assert.ErrorIs(t, <-m.start("newer", ""), shard.StoreFailed)
	m.await(engine.Failed)
}
