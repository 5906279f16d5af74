package pgengine

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestMaster_resignsIfItCannotWork(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ harm, heal, cause string }{
		"an error on files": {"REVOKE ALL ON chunks FROM CURRENT_USER", "GRANT ALL ON chunks TO CURRENT_USER", "permission denied for table chunks"},
		"failing writes":    {"REVOKE INSERT ON journal, members FROM CURRENT_USER", "GRANT ALL ON journal, members TO CURRENT_USER", "permission denied"},
		"a lock on files":   {"BEGIN; LOCK chunks", "ROLLBACK", "its locks"},
		"failing commits":   {"REVOKE INSERT ON journal FROM CURRENT_USER", "GRANT ALL ON journal TO CURRENT_USER", "permission denied for table journal"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := fresh(t, pgtest.Shared(t).URL())
			m := bootstrap(t, db, "a", func(o *Options) {
				o.Stuck = 2 * time.Second
				o.CheckpointBytes = 1 << 10
			})
			m.must("add", "kept")
			conn := connect(t, db.URL+"&search_path="+db.Schema)
			run := func(sql string) {
				await.NoError(t, sql, func() error { _, err := conn.Exec(t.Context(), sql); return err })
			}
			run(c.harm)
			m.start("add", noise(2<<10))
			m.await(engine.Replica)
			m.warns(shard.StoreFailed, c.cause)
			run(c.heal)
			assert.Contains(t, m.items(), "kept")
		})
	}
}

func TestURLFile_isReadAgainWhileTheMemberRuns(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := fresh(t, server.URL())
	db.URLFile = filepath.Join(t.TempDir(), "url")
	write := func(url string) { require.NoError(t, os.WriteFile(db.URLFile, []byte(url+"\n"), 0o600)) }
	write(db.URL)
	m := bootstrap(t, db, "a", longTimeouts)

	write("")
	m.warns(shard.StoreFailed, "URL is not valid")
	m.db.Reconnect()
	m.must("add", "with the last valid URL")

	require.NoError(t, server.SetPassword("second"))
	write(db.URL)
	m.warns(shard.StoreFailed, "password authentication failed")

	write(server.URL())
	m.warns(0, "")
	m.db.Reconnect()
	m.must("add", "with the new password")
}

func TestCommit_staysDurableIfTheSettingsAreWeakened(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "wal_writer_delay=10s")
	db := fresh(t, server.URL())
	m := bootstrap(t, db, "a", longTimeouts)
	require.NoError(t, server.Set("synchronous_commit", "off"))
	m.warns(shard.UnsafeDatabase, "synchronous_commit is off")
	m.must("add", "kept")
	m.crash()
	require.NoError(t, server.Kill())
	require.NoError(t, server.Restart())
	db.AllowUnsafe = true
	assert.Equal(t, []string{"kept"}, join(t, db, "b").items())
}

func TestMember_waitsForAStoreThatHasVanished(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	m := bootstrap(t, db, "a", func(o *Options) { o.Silence = 2 * time.Second })
	m.must("add", "kept")
	rename := func(from, to string) { execute(t, db, "ALTER SCHEMA "+db.Schema+from+" RENAME TO "+db.Schema+to) }
	rename("", "_away")
	m.warns(shard.StoreFailed, "waiting for it to be restored")
	_, err := m.db.Migrate(t.Context())
	require.NoError(t, err)
	m.warns(shard.LostCommits, "it is empty")
	rename("", "_empty")
	rename("_away", "")
	assert.Equal(t, []string{"kept"}, m.items())
}

func TestFailover_leavesAPrimaryThatAnswersButCannotCommit(t *testing.T) {
	t.Parallel()
	_, standby, db := withStandby(t, true)
	// It has no timeout that could help.
	m := bootstrap(t, db, "a", longTimeouts)
	m.must("add", "before")
	require.NoError(t, standby.Promote())
	m.must("add", "after")
	require.NoError(t, m.Close(t.Context()))
	assert.Equal(t, []string{"before", "after"}, join(t, db, "b").items())
}

func TestConnect_namesTheErrorOfEachHost(t *testing.T) {
	t.Parallel()
	primary, standby, db := withStandby(t, false)
	require.NoError(t, primary.Kill())
	_, err := pgdb.Connect(t.Context(), db)
	assert.Regexp(t, "host "+primary.Addr()+": .*refused.*host "+standby.Addr()+": .*read-only", err)
	assert.NotContains(t, err.Error(), "give the address of the primary")
}
