package relay

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/outbox"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestRelay_followsTheWritableDatabase(t *testing.T) {
	old, next := pgtest.New(t), pgtest.New(t)
	require.NoError(t, pgtest.Exec(next.URL(), outbox.Migration()))
	require.NoError(t, next.Set("default_transaction_read_only", "on"))
	r := rigAt(t, pgtest.Failover(old, next))
	relay := r.start()
	r.awaitRuns(r.add("q", ""), r.add("q", ""))
	require.NoError(t, old.Set("default_transaction_read_only", "on"))
	r.awaitHealth(relay, reasonDatabase)
	require.NoError(t, next.Set("default_transaction_read_only", "off"))
	r.awaitHealth(relay, "ok")
	r.conn = r.connect()
	r.awaitRuns(r.add("q", ""))
}

func TestRelay_sendsNothingThatItCannotDelete(t *testing.T) {
	const trigger = `CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN %s; END';
		CREATE TRIGGER t BEFORE DELETE ON switchyard_outbox.tasks FOR EACH ROW EXECUTE FUNCTION f()`
	for name, c := range map[string]struct{ block, unblock string }{
		"no right":             {"REVOKE DELETE ON switchyard_outbox.tasks FROM CURRENT_USER", "GRANT DELETE ON switchyard_outbox.tasks TO CURRENT_USER"},
		"a trigger that fails": {fmt.Sprintf(trigger, "RAISE division_by_zero"), "DROP FUNCTION f CASCADE"},
		"a trigger that skips": {fmt.Sprintf(trigger, "RETURN NULL"), "DROP FUNCTION f CASCADE"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			id := r.add("q", "")
			r.exec(c.block)
			relay := r.start()
			r.awaitHealth(relay, reasonDatabase)
			r.awaitReasons(map[string]string{"q": reasonDatabase})
			require.Empty(t, r.arrived("q"))
			r.exec(c.unblock)
			r.awaitRuns(id)
			r.awaitHealth(relay, "ok")
		})
	}
}

func TestRelay_deletesAddedRowsEvenIfItCannotRejectOthers(t *testing.T) {
	r := newRig(t)
	r.add("q", "")
	r.add("q", `"namespace": "other"`)
	r.exec("REVOKE INSERT ON switchyard_outbox.rejected FROM CURRENT_USER")
	r.awaitHealth(r.start(), reasonDatabase)
	r.awaitRows("tasks", 1)
}

func firstMigration(t *testing.T) string {
	first, err := os.ReadFile("../../../../sdk/python/src/switchyard_sdk/django/outbox/migrations/0001_initial.sql")
	require.NoError(t, err)
	return string(first)
}

func TestRelay_noticesBehindPgBouncerThatItsDatabaseWasMadeReadOnly(t *testing.T) {
	r := rigAt(t, pgtest.NewPooler(t, pgtest.New(t)).URL())
	db := r.relay().DB
	_, err := db.checkWritable(t.Context())
	require.NoError(t, err)
	r.exec("ALTER DATABASE " + pgtest.Role + " SET default_transaction_read_only = on")
	for range 2 { // The second has a new connection.
		_, err = db.checkWritable(t.Context())
		require.ErrorIs(t, err, ErrReadOnly)
	}
	r.exec("BEGIN READ WRITE; ALTER ROLE CURRENT_USER SET default_transaction_read_only = off; COMMIT")
	_, err = db.checkWritable(t.Context())
	require.NoError(t, err)
}

func TestRelay_isUnhealthyWhileItCanSeeNoRows(t *testing.T) {
	r := newRig(t)
	r.exec("ALTER TABLE switchyard_outbox.tasks ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	relay := r.start()
	r.awaitHealth(relay, reasonDatabase)
	r.exec("CREATE POLICY everything ON switchyard_outbox.tasks USING (true)")
	r.awaitHealth(relay, "ok")
}

func TestRelay_withOnlyTableRightsGoesOnThroughTheMigration(t *testing.T) {
	db := pgtest.New(t)
	require.NoError(t, pgtest.Exec(db.AdminURL(), firstMigration(t), "GRANT USAGE ON SCHEMA switchyard_outbox TO "+pgtest.Role,
		"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA switchyard_outbox TO "+pgtest.Role))
	r := &rig{T: t, yard: switchyardtest.Start(t), url: db.URL()}
	r.conn = r.connect()
	r.start()
	r.add("q", `"namespace": "other"`)
	r.awaitRows("rejected", 1)

	// The migration does not wait for an open transaction that has added a task.
	open := r.conn
	r.exec("BEGIN")
	want := []string{r.add("q", "")}
	r.conn = r.connect()
	migrated := make(chan error, 1)
	go func() { migrated <- pgtest.Exec(db.AdminURL(), outbox.Migration()) }()
	for len(migrated) == 0 {
		want = append(want, r.add("q", `"unique": {"value": "%d", "mode": "replace"}`, len(want)))
	}
	require.NoError(t, <-migrated)
	r.conn = open
	want = append(want, r.add("q", ""))
	r.exec("COMMIT")
	r.awaitRows("tasks", 0)
	r.awaitRows("owner", 1)
	r.awaitRows("rejected", 1)
	require.ElementsMatch(t, want, r.arrived("q"))
}

func TestRelay_worksWhateverTheDefaultsOfItsSession(t *testing.T) {
	r := newRig(t)
	r.url += "&datestyle=German&timezone=Asia/Kolkata&intervalstyle=iso_8601&default_transaction_isolation=serializable&search_path="
	relay := r.start()
	r.awaitRuns(r.add("q", `"unique": {"value": "v", "mode": "replace"}`))
	r.awaitRows("tasks", 0)
	require.Zero(t, relay.tally.failures.Load())
}
