package pgdb

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// PageBytes is the size of a page of a table.
const PageBytes = 8192

// Sizes are those of the tables on the server's disk.
type Sizes struct {
	// Journal and Chunks are without indexes, and Total is of all tables with theirs.
	Journal, Chunks, Total int64
}

// Sizes measures the tables.
func (db *DB) Sizes(ctx context.Context) (s Sizes, err error) {
	err = db.bulk.QueryRow(ctx, `
		SELECT coalesce(sum(pg_relation_size(c.oid) + pg_relation_size(reltoastrelid)) FILTER (WHERE relname = 'journal'), 0)::bigint,
			coalesce(sum(pg_relation_size(c.oid)) FILTER (WHERE relname = 'chunks'), 0)::bigint, coalesce(sum(pg_total_relation_size(c.oid)), 0)::bigint
		FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = ANY($2)`, db.config.Schema, tables).
		Scan(&s.Journal, &s.Chunks, &s.Total)
	return s, err
}

// The tables that Vacuum takes.
const (
	JournalTable = "@.journal"
	ChunksTable  = "@.chunks"
	SmallTables  = "@.checkpoint, @.summary, @.members, @.terms"
)

// Vacuum makes the space of deleted rows available again. With truncate it also returns the empty end of a table to the file
// system, which holds up writes for a moment.
func (db *DB) Vacuum(ctx context.Context, table string, truncate bool) error {
	_, err := db.bulk.Exec(ctx, db.sql(fmt.Sprintf("VACUUM (TRUNCATE %t, INDEX_CLEANUP true) %s", truncate, table)))
	return err
}

// MoveForward writes the chunks of a file again that are behind a page. PostgreSQL puts them into the first pages that are free.
func (db *DB) MoveForward(ctx context.Context, writer, file, page int64) error {
	_, err := db.bulk.Exec(ctx, db.sql(`UPDATE @.chunks SET n = n WHERE file = $2 AND (ctid::text::point)[0] > $3::bigint AND `+leads), writer, file, page)
	return err
}

// Pin is what keeps vacuum from removing rows.
type Pin struct {
	// XID is the oldest transaction whose view has to be kept.
	XID string
	// Holder describes who needs it.
	Holder string
}

// OldestPin returns the oldest pin, or the zero value. It needs no right to see other roles' sessions, and leaves out
// Switchyard's, whose statements are brief.
func (db *DB) OldestPin(ctx context.Context) (p Pin, err error) {
	// A transaction that has written holds back the snapshots in all databases. Others have that same horizon, so writers come first.
	err = db.bulk.QueryRow(ctx, `
		SELECT x::text, holder FROM (
			SELECT x, rank, format('process %s (role %s, application %L, database %s)', pid, usename, application_name, coalesce(datname, 'none: a standby')) AS holder
			FROM pg_stat_activity, LATERAL (VALUES (backend_xid, 0), (backend_xmin, 1)) v(x, rank)
			WHERE pid <> pg_backend_pid() AND (usename, application_name) IS DISTINCT FROM (current_user, 'switchyard')
				AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
				AND (rank = 0 OR datname IS NULL OR datname = current_database())
			UNION ALL SELECT transaction, 0, format('prepared transaction %L', gid) FROM pg_prepared_xacts
			UNION ALL SELECT xmin, 1, format('replication slot %s', slot_name) FROM pg_replication_slots
		) pins WHERE x IS NOT NULL ORDER BY age(x) DESC, rank LIMIT 1`).Scan(&p.XID, &p.Holder)
	if errors.Is(err, pgx.ErrNoRows) {
		err = nil
	}
	return p, err
}
