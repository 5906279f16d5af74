package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	// schemaVersion is the one that outbox.Migration installs.
	schemaVersion = 3
	// From ownerVersion on, an outbox records its owner and its relays' problems.
	ownerVersion = 2
	// From costVersion on, a task can have a cost.
	costVersion = 3
	// connectionLife limits how long a relay can miss a change of its host's address.
	connectionLife = 30 * time.Second
)

// A Purpose is what a database is opened for. It is the default application_name of the connections.
type Purpose string

const (
	ForRelay       Purpose = "switchyard-outbox"
	ForDevelopment Purpose = "switchyard-dev"
	ForChanges     Purpose = "switchyard-command"
	// ForReading is the only one that accepts a read-only database.
	ForReading Purpose = "switchyard-status"
)

// ErrReadOnly says that a database takes no writes.
var ErrReadOnly = errors.New("the database is read-only")

// DB is a database with an outbox.
type DB struct{ pool *pgxpool.Pool }

// Open checks a URL, but does not connect yet. Of several hosts, it will use the first that is writable.
func Open(url string, purpose Purpose) (*DB, error) {
	c, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	c.MaxConns = 4
	c.MaxConnLifetime = min(c.MaxConnLifetime, connectionLife)
	c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec // PgBouncer may not keep prepared statements.
	c.ConnConfig.ConnectTimeout = cmp.Or(c.ConnConfig.ConnectTimeout, 5*time.Second)
	if purpose != ForReading {
		c.ConnConfig.ValidateConnect = requireWritable
	}
	params := c.ConnConfig.RuntimeParams
	params["client_encoding"] = "UTF8"
	params["application_name"] = cmp.Or(params["application_name"], string(purpose))
	pool, err := pgxpool.NewWithConfig(context.Background(), c)
	return &DB{pool}, err
}

// selectReadOnly also sees an ALTER DATABASE or ALTER ROLE that is newer than the session, which a pooler can keep for an hour.
const selectReadOnly = `SELECT current_setting('transaction_read_only')::boolean OR coalesce((
		SELECT split_part(setting, '=', 2)::boolean FROM pg_db_role_setting, unnest(setconfig) setting
		WHERE split_part(setting, '=', 1) = 'default_transaction_read_only' AND setrole IN (0, quote_ident(session_user)::regrole::oid)
			AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
		ORDER BY setrole DESC, setdatabase DESC LIMIT 1), false)
	AND (SELECT source <> 'client' FROM pg_settings WHERE name = 'default_transaction_read_only')`

// selectHidden says whether row-level security hides all tasks, so that the outbox would seem empty.
const selectHidden = `SELECT row_security_active('switchyard_outbox.tasks') AND NOT EXISTS (
	SELECT FROM pg_policy, unnest(polroles) who WHERE polrelid = 'switchyard_outbox.tasks'::regclass AND polpermissive AND polcmd IN ('r', '*')
		AND (who = 0 OR pg_has_role(who, 'USAGE')))`

func requireWritable(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, selectReadOnly).ReadAll()
	if err == nil && string(results[0].Rows[0][0]) == "t" {
		return ErrReadOnly
	}
	return err
}

func (db *DB) Close() { db.pool.Close() }

// Exec runs a statement, such as the migration.
func (db *DB) Exec(ctx context.Context, statement string) error {
	_, err := db.pool.Exec(ctx, statement)
	return err
}

func checkVersion(version int) error {
	if version > schemaVersion {
		return fmt.Errorf("the outbox has version %d, but this program knows only %d; upgrade it", version, schemaVersion)
	}
	return nil
}

// Version returns that of the schema.
func (db *DB) Version(ctx context.Context) (version int, err error) {
	err = db.pool.QueryRow(ctx, "SELECT switchyard_outbox.version()").Scan(&version)
	return version, cmp.Or(explain(err), checkVersion(version))
}

// checkWritable returns the version of the schema if it is known, and an error unless a relay can delete its rows.
func (db *DB) checkWritable(ctx context.Context) (version int, err error) {
	if version, err = db.Version(ctx); err != nil {
		return 0, err
	}
	var readOnly, hidden bool
	err = db.pool.QueryRow(ctx, "SELECT ("+selectReadOnly+"), ("+selectHidden+")").Scan(&readOnly, &hidden)
	switch {
	case err != nil:
	case readOnly:
		err = ErrReadOnly
	case hidden:
		err = errors.New("row-level security hides the rows of switchyard_outbox.tasks from this role")
	default:
		// This changes nothing and takes no transaction ID.
		_, err = db.pool.Exec(ctx, "DELETE FROM switchyard_outbox.tasks WHERE false RETURNING seq")
	}
	return version, db.afterFailure(err)
}

// afterFailure explains an error. If the database has become read-only, it closes the connections, so that new ones find another host.
func (db *DB) afterFailure(err error) error {
	const readOnly = "25006"
	if err == ErrReadOnly || sqlState(err) == readOnly {
		db.pool.Reset()
		return ErrReadOnly
	}
	return explain(err)
}

// Codes of PostgreSQL's errors.
const forbidden, inUse = "42501", "55006"

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// ErrNoOutbox says that the schema, or a part of it, is missing.
var ErrNoOutbox = errors.New(`run the migration that "switchyard outbox sql" prints`)

func explain(err error) error {
	const noSchema, noTable, noFunction = "3F000", "42P01", "42883"
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && (e.Code == noSchema || e.Code == noTable || e.Code == noFunction) {
		return fmt.Errorf("%s; %w", e.Message, ErrNoOutbox)
	}
	return err
}

func (db *DB) removeIdempotencyKeys(ctx context.Context, keep time.Duration) error {
	const atOnce = 10_000
	ctx, cancel := context.WithTimeout(ctx, upkeepInterval)
	defer cancel()
	for more := keep > 0; more; {
		tag, err := db.pool.Exec(ctx, `DELETE FROM switchyard_outbox.marks WHERE key = ANY (ARRAY(
			SELECT key FROM switchyard_outbox.marks WHERE created_at < now() - make_interval(secs => $1) LIMIT $2 FOR UPDATE SKIP LOCKED))`, keep.Seconds(), atOnce)
		if err != nil {
			return err
		}
		more = tag.RowsAffected() == atOnce
	}
	return nil
}
