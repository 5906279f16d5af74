package outbox_test

import (
	"cmp"
	"context"
	"database/sql"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/outbox"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

func migrated(t *testing.T) *sql.DB {
	url, err := pgtest.Shared(t).Database(pgtest.Schema(t))
	require.NoError(t, err)
	require.NoError(t, pgtest.Exec(url, outbox.Migration(), outbox.Migration()))
	db, err := sql.Open("pgx", url)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// stored adds a task, and returns its options as the relay reads them.
func stored(db *sql.DB, options string) (spec *v1.TaskSpec, _ error) {
	var id, text string
	if err := db.QueryRow("SELECT switchyard_outbox.add('q', 'k', NULL, $1)", options).Scan(&id); err != nil {
		return nil, err
	}
	spec = new(v1.TaskSpec)
	err := db.QueryRow("DELETE FROM switchyard_outbox.tasks WHERE id = $1 RETURNING coalesce(options, '{}')", id).Scan(&text)
	return spec, cmp.Or(err, protojson.Unmarshal([]byte(text), spec))
}

func TestMigration_keepsTheRowsOfTheFirstVersion(t *testing.T) {
	first, err := os.ReadFile("../sdk/python/src/switchyard_sdk/django/outbox/migrations/0001_initial.sql")
	require.NoError(t, err)
	url, err := pgtest.Shared(t).Database(pgtest.Schema(t))
	require.NoError(t, err)
	require.NoError(t, pgtest.Exec(url, string(first), "SELECT switchyard_outbox.add('q', 'old'), switchyard_outbox.first_time('mark')",
		outbox.Migration(), `SELECT switchyard_outbox.add('q', 'new', NULL, '{"childrenInherit": true}')`))
	db, err := sql.Open("pgx", url)
	require.NoError(t, err)
	defer db.Close()
	var found string
	require.NoError(t, db.QueryRow("SELECT string_agg(kind, ' ' ORDER BY seq) || ' ' || switchyard_outbox.first_time('mark') FROM switchyard_outbox.tasks").Scan(&found))
	require.Equal(t, "old new false", found)
}

func TestMigration_ofTheSecondVersionWaitsForItsOwner(t *testing.T) {
	second, err := os.ReadFile("../sdk/python/src/switchyard_sdk/django/outbox/migrations/0002_options.sql")
	require.NoError(t, err)
	admin := pgtest.New(t).AdminURL()
	const asOwner = "SET ROLE " + pgtest.Role
	const addCost = `SELECT switchyard_outbox.add('q', 'new', NULL, '{"cost": {"tokens": 5}}')`
	require.NoError(t, pgtest.Exec(admin, "CREATE ROLE web", asOwner, string(second), "GRANT USAGE ON SCHEMA switchyard_outbox TO web",
		"SELECT switchyard_outbox.add('q', 'old')"))

	require.NoError(t, pgtest.Exec(admin, "SET ROLE web", outbox.Migration()))
	require.ErrorContains(t, pgtest.Exec(admin, "SET ROLE web", addCost), "options.cost is unknown")

	require.NoError(t, pgtest.Exec(admin, asOwner, outbox.Migration(), string(second), "SET ROLE web", addCost))
	var kinds string
	require.NoError(t, pgtest.Query(admin, "SELECT string_agg(kind, ' ' ORDER BY seq) FROM switchyard_outbox.tasks", &kinds))
	require.Equal(t, "old new", kinds)
}

func fill(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.Name() == "nanos", f.Name() == "journal", f.Name() == "relayed": // Only the server and relays set the last two.
		case f.IsMap() && f.MapValue().Kind() == protoreflect.DoubleKind:
			m.Mutable(f).Map().Set(protoreflect.ValueOf("a_b").MapKey(), protoreflect.ValueOf(2.5))
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOf("a_b").MapKey(), protoreflect.ValueOf("é"))
		case f.IsList():
			fill(m.Mutable(f).List().AppendMutable().Message())
		case f.Message() != nil:
			fill(m.Mutable(f).Message())
		default:
			m.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{
				protoreflect.StringKind: switchyard.NewID(), protoreflect.BytesKind: make([]byte, 200), protoreflect.BoolKind: true, protoreflect.EnumKind: protoreflect.EnumNumber(1),
				protoreflect.Int32Kind: int32(2), protoreflect.Int64Kind: int64(31536000), protoreflect.FloatKind: float32(.1), protoreflect.DoubleKind: 1.,
			}[f.Kind()]))
		}
	}
}

// A new field of a task fails here until a new version of the schema has it.
func TestAdd_takesEveryFieldOfATaskInBothSpellings(t *testing.T) {
	db := migrated(t)
	// Some fields exclude each other.
	for _, choose := range []func(*v1.TaskSpec){
		func(s *v1.TaskSpec) { s.Unique, s.Delay = nil, nil },
		func(s *v1.TaskSpec) {
			s.Unique.Mode = v1.Unique_MODE_DEBOUNCE
			s.Unique.Window = nil
			s.Unique.UntilStarted = false
		},
		func(s *v1.TaskSpec) {
			s.Unique.Debounce = nil
			s.Unique.MaxDelay = nil
			s.Unique.UntilStarted = false
		},
		func(s *v1.TaskSpec) { s.Unique.Debounce, s.Unique.MaxDelay, s.Unique.Window = nil, nil, nil },
	} {
		want := new(v1.TaskSpec)
		fill(want.ProtoReflect())
		want.Id = ""
		want.Kind = ""
		want.Retry.NoBackoff = false
		want.OnFailure.Retry = &v1.RetryPolicy{NoBackoff: true}
		choose(want)
		if want.Unique != nil {
			want.Batch = nil
			want.BatchSize = 0
			want.TimeToLive = nil
		}
		for _, snake := range []bool{false, true} {
			got, err := stored(db, protojson.MarshalOptions{UseProtoNames: snake}.Format(want))
			require.NoError(t, err)
			require.JSONEq(t, protojson.Format(want), protojson.Format(got))
		}
	}
}

func TestAdd_readsTheFormsThatPeopleType(t *testing.T) {
	db := migrated(t)
	for given, want := range map[string]string{
		`null`: `{}`, `[]`: `{}`, `{"key": null, "headers": []}`: `{}`,
		`{"delay": "1h30m", "timeout": "PT5M", "lease_time": "1.5s", "timeToLive": "1 day 01:00:00"}`: `{"delay": "5400s", "timeout": "300s", "leaseTime": "1.500s", "timeToLive": "90000s"}`,
		`{"delay": "1d12h", "timeout": "500ms", "keepResult": "45 days"}`:                             `{"delay": "129600s", "timeout": "0.500s", "keepResult": "3888000s"}`,
		`{"runAt": "2030-01-02 15:04 Europe/Berlin", "priority": "1"}`:                                `{"runAt": "2030-01-02T14:04:00Z", "priority": 1}`,
		`{"unique": {"value": "v", "mode": "run-again"}}`:                                             `{"unique": {"value": "v", "mode": "MODE_RUN_AGAIN"}}`,
		`{"text": "é"}`: `{"payload": "w6k=", "payloadFormat": "PAYLOAD_FORMAT_TEXT"}`,
	} {
		if got, err := stored(db, given); assert.NoError(t, err, given) {
			assert.JSONEq(t, want, protojson.Format(got))
		}
	}
}

func TestAdd_namesWhatIsWrong(t *testing.T) {
	db := migrated(t)
	for options, want := range map[string]string{
		`7`: "options must be an object", `{"dely": "1s"}`: "options.dely is unknown", `{"delay": 60}`: "options.delay must", `{"delay": "60"}`: "options.delay must",
		`{"delay": "1M"}`: "options.delay must", `{"delay": "1 month"}`: "options.delay must", `{"delay": "-1s"}`: "options.delay must", `{"delay": "1:30"}`: "options.delay must",
		`{"runAt": "2030-01-02 15:04"}`: "options.runAt must", `{"runAt": "2030-02-31T00:00:00Z"}`: "options.runAt must", `{"priority": 6}`: "options.priority must",
		`{"maxAttempts": 1.5}`: "options.maxAttempts must", `{"fairnessWeight": "NaN"}`: "options.fairnessWeight must", `{"headers": {"a": 1}}`: "options.headers.a must",
		`{"after": [{"id": "7"}]}`: "options.after[0].id must", `{"after": [null]}`: "options.after[0] must", `{"batch": {}}`: "options.batch.id is missing",
		`{"retry": {"jitter": 2}}`: "options.retry.jitter must", `{"unique": {"value": "v", "mode": "debounce"}}`: "options.unique: debounce",
		`{"retry": {"multiplier": 0.5}}`: "multiplier must", `{"retry": {"initialBackoff": "1h", "maxBackoff": "1s"}}`: "maxBackoff is", `{"namespace": 7}`: "options.namespace must",
		`{"retry": {"noBackoff": true, "jitter": 0}}`: "noBackoff excludes", `{"unique": {"value": "v", "mode": "replace", "window": "1s"}}`: "window need",
		`{"runAt": "2999-01-01T00:00:00Z", "timeToLive": "1s"}`: "runAt must", `{"runAt": "9999-12-31T23:59:59-10:00"}`: "options.runAt must",
		`{"delay": "1h", "timeToLive": "1s"}`: "delay must", `{"headers": {"": "x"}}`: "options.headers:", `{"timeout": "0s"}`: "options.timeout must",
		`{"maxAttempts": 1, "max_attempts": 2}`: "twice", `{"text": "", "payload": ""}`: "exclude each other", `{"payload": "!"}`: "options.payload must",
		`{"cost": 5}`: "options.cost must be an object", `{"cost": {"tokens": -1}}`: "options.cost.tokens must", `{"cost": {"a b": 1}}`: "name of a rate",
		`{"cost": {"a": 1, "b": 1, "c": 1, "d": 1, "e": 1, "f": 1, "g": 1, "h": 1, "i": 1}}`: "at most 8 rates",
	} {
		_, err := stored(db, options)
		assert.ErrorContains(t, err, want, options)
	}
	for call, want := range map[string]string{
		"add(NULL, 'k')": "queue is missing", "add('a b', 'k')": "queue must", "add(E'a\\n', 'k')": "queue must", "add('q', E'a\\n')": "kind must",
		"add('q', 'k', to_json(repeat('x', 17000000)))": "16 MiB", "first_time(NULL)": "key must",
	} {
		_, err := db.Exec("SELECT switchyard_outbox." + call)
		assert.ErrorContains(t, err, want, call)
	}
}

func TestAdd_worksInATriggerForARoleThatMayOnlyUseTheSchema(t *testing.T) {
	s := pgtest.Shared(t)
	role := pgtest.Schema(t)
	require.NoError(t, pgtest.Exec(s.URL(), "DROP SCHEMA IF EXISTS switchyard_outbox CASCADE", outbox.Migration()))
	require.ErrorContains(t, pgtest.Exec(s.AdminURL(), "CREATE ROLE "+role, "SET ROLE "+role, "SELECT switchyard_outbox.add('q', 'k')"), "permission denied")
	require.NoError(t, pgtest.Exec(s.AdminURL(), "GRANT USAGE ON SCHEMA switchyard_outbox TO "+role, "SET ROLE "+role, "CREATE TEMP TABLE users (id int)",
		"CREATE FUNCTION pg_temp.f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM switchyard_outbox.add('q', 'k', to_json(NEW)); RETURN NEW; END $$",
		"CREATE TRIGGER t AFTER INSERT ON users FOR EACH ROW EXECUTE FUNCTION pg_temp.f()", "INSERT INTO users VALUES (7)"))
	var id, payload string
	require.NoError(t, pgtest.Query(s.URL(), "SELECT id::text, payload::text FROM switchyard_outbox.tasks", &id, &payload))
	require.Equal(t, []any{`{"id":7}`, uuid.Version(7), true}, []any{payload, uuid.MustParse(id).Version(), outboxid.Is(id)})
}

func TestAddSQL_runsMiddlewareAndFollowsTheTransaction(t *testing.T) {
	db := migrated(t)
	yard := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithAddMiddleware(func(next switchyard.AddFunc) switchyard.AddFunc {
		return func(ctx context.Context, queue string, tasks []switchyard.Task) ([]switchyard.AddResult, error) {
			return next(ctx, queue+"-eu", tasks)
		}
	})))
	var last switchyard.AddResult
	for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
		tx, err := db.Begin()
		require.NoError(t, err)
		last, err = outbox.AddSQL(t.Context(), yard.Client, tx, "q", switchyard.Task{Kind: "k", Payload: []byte{0, 255}})
		require.NoError(t, cmp.Or(err, end(tx)))
	}
	var rows string
	require.NoError(t, db.QueryRow("SELECT string_agg(concat_ws(' ', id, queue, options ->> 'payload'), ',') FROM switchyard_outbox.tasks").Scan(&rows))
	require.Equal(t, last.ID+" q-eu AP8=", rows)
	yard.RequireNotAdded(t, "", switchyard.Task{})
}

func TestFirstTime_isTrueForOneOfTheTransactionsThatCommit(t *testing.T) {
	db := migrated(t)
	var effects atomic.Int32
	var attempts sync.WaitGroup
	for i := range 12 {
		tx, err := db.Begin()
		require.NoError(t, err)
		attempts.Go(func() {
			first, err := outbox.FirstTimeSQL(t.Context(), tx, "key")
			assert.NoError(t, err)
			if i%3 < 2 {
				assert.NoError(t, tx.Rollback())
			} else if assert.NoError(t, tx.Commit()) && first {
				effects.Add(1)
			}
		})
	}
	attempts.Wait()
	require.EqualValues(t, 1, effects.Load())
}
