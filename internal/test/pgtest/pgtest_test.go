package pgtest

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) { Main(m) }

func number(t *testing.T, url, query string) (n int) {
	t.Helper()
	require.NoError(t, Query(url, query, &n))
	return n
}

func TestShared_hasAnOrdinaryRoleThatOwnsItsDatabases(t *testing.T) {
	s := Shared(t)
	other, err := s.Database(Schema(t))
	require.NoError(t, err)
	for _, url := range []string{s.URL(), other, NewPooler(t, s).URL()} {
		require.NoError(t, Exec(url, "create schema "+Schema(t)))
		require.Zero(t, number(t, url, "select rolsuper::int from pg_roles where rolname = current_user"))
	}
}

func TestServer_recoversFromAKillAndLeavesNothingBehind(t *testing.T) {
	dir := t.TempDir()
	s, err := Start(dir, "work_mem=5MB")
	check(t, err)
	defer s.Close()
	require.NoError(t, Exec(s.URL(), "create table t as select 1"))
	require.NoError(t, s.Kill())
	require.Error(t, Exec(s.URL()))
	require.NoError(t, s.Restart())
	require.Equal(t, 1, number(t, s.URL(), "select count(*) from t where current_setting('work_mem') = '5MB'"))
	s.Close()
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestStandby_lacksOnlyWhatWasCommittedWhileItLagged(t *testing.T) {
	s := New(t)
	current, err := s.Standby("", true)
	require.NoError(t, err)
	lagging, err := s.Standby("", false)
	require.NoError(t, err)
	require.NoError(t, Exec(Failover(current, s), "create table t as select 1"))
	require.NoError(t, lagging.CatchUp())
	require.NoError(t, lagging.Lag())
	require.NoError(t, Exec(s.URL(), "insert into t values (2)"))
	require.NoError(t, s.Kill())
	for standby, rows := range map[*Server]int{current: 2, lagging: 1} {
		require.NoError(t, standby.Promote())
		require.Equal(t, rows, number(t, Failover(s, standby), "select count(*) from t"))
	}
}
