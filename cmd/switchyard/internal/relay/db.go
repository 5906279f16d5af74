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

// schemaVersion is the one that outbox.Migration installs.
const schemaVersion = 2

// DB is a database with an outbox.
type DB struct{ pool *pgxpool.Pool }

// Open checks a URL, but does not connect yet.
func Open(url string) (*DB, error) {
	c, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	// PgBouncer may not keep prepared statements.
	c.MaxConns, c.ConnConfig.DefaultQueryExecMode = 4, pgx.QueryExecModeExec
	c.ConnConfig.ConnectTimeout = cmp.Or(c.ConnConfig.ConnectTimeout, 5*time.Second)
	if c.ConnConfig.ValidateConnect == nil {
		c.ConnConfig.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	}
	params := c.ConnConfig.RuntimeParams
	params["client_encoding"], params["application_name"] = "UTF8", cmp.Or(params["application_name"], "switchyard-outbox")
	pool, err := pgxpool.NewWithConfig(context.Background(), c)
	return &DB{pool}, err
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

func (db *DB) check(ctx context.Context) error {
	var version int
	err := db.pool.QueryRow(ctx, "SELECT switchyard_outbox.version()").Scan(&version)
	return cmp.Or(explain(err), checkVersion(version))
}

func explain(err error) error {
	const noSchema, noTable, noFunction = "3F000", "42P01", "42883"
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && (e.Code == noSchema || e.Code == noTable || e.Code == noFunction) {
		return fmt.Errorf(`%s; run the migration that "switchyard outbox sql" prints`, e.Message)
	}
	return err
}

func (db *DB) removeMarks(ctx context.Context, keep time.Duration) error {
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

// Counts describes some rows.
type Counts struct {
	Waiting       int64   `json:"waiting"`
	OldestSeconds float64 `json:"oldest_seconds"`
	Rejected      int64   `json:"rejected"`
}

// QueueStatus counts the rows of a queue.
type QueueStatus struct {
	Queue string `json:"queue"`
	Counts
}

// Sum counts the rows of several queues.
func Sum(queues []QueueStatus) (all Counts) {
	for _, q := range queues {
		all = Counts{all.Waiting + q.Waiting, max(all.OldestSeconds, q.OldestSeconds), all.Rejected + q.Rejected}
	}
	return all
}

// Status returns the queues that have rows.
func (db *DB) Status(ctx context.Context) ([]QueueStatus, error) {
	if err := db.check(ctx); err != nil {
		return nil, err
	}
	rows, _ := db.pool.Query(ctx, `SELECT queue, coalesce(w.n, 0), greatest(extract(epoch FROM now() - oldest), 0)::float8, coalesce(r.n, 0)
		FROM (SELECT queue, count(*) n, min(created_at) oldest FROM switchyard_outbox.tasks GROUP BY queue) w
		FULL JOIN (SELECT queue, count(*) n FROM switchyard_outbox.rejected GROUP BY queue) r USING (queue) ORDER BY queue`)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[QueueStatus])
}

// Rejection is a task that the server has not taken.
type Rejection struct {
	ID         string    `json:"id"`
	Queue      string    `json:"queue"`
	Kind       string    `json:"kind"`
	RejectedAt time.Time `json:"rejected_at"`
	Reason     string    `json:"reason"`
	Message    string    `json:"message"`
}

// Rejections returns the newest ones.
func (db *DB) Rejections(ctx context.Context, limit int) ([]Rejection, error) {
	rows, _ := db.pool.Query(ctx, `SELECT id::text, queue, left(kind, 300), rejected_at, reason, message FROM switchyard_outbox.rejected ORDER BY seq DESC LIMIT $1`, limit)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Rejection])
}

// Selection chooses rejected rows. An empty field matches all.
type Selection struct {
	IDs           []string
	Queue, Reason string
}

const takeRejected = `DELETE FROM switchyard_outbox.rejected WHERE (coalesce(cardinality($1::uuid[]), 0) = 0 OR id = ANY ($1)) AND $2 IN ('', queue) AND $3 IN ('', reason)`

// Retry puts rejected rows at the end of the outbox, as if they were added now, and returns their number.
func (db *DB) Retry(ctx context.Context, s Selection) (int64, error) {
	return db.change(ctx, s, `WITH r AS (`+takeRejected+` RETURNING *) INSERT INTO switchyard_outbox.tasks (id, bytes, lane, queue, kind, payload, options)
		SELECT id, bytes, queue, queue, kind, payload, options FROM r ORDER BY seq`)
}

// Discard deletes rejected rows, and returns their number.
func (db *DB) Discard(ctx context.Context, s Selection) (int64, error) {
	return db.change(ctx, s, takeRejected)
}

func (db *DB) change(ctx context.Context, s Selection, statement string) (int64, error) {
	if err := db.check(ctx); err != nil {
		return 0, err
	}
	tag, err := db.pool.Exec(ctx, statement, s.IDs, s.Queue, s.Reason)
	return tag.RowsAffected(), err
}
