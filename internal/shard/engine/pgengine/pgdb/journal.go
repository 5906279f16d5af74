package pgdb

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Position names an entry of the journal. Writer is a random number that a master draws for its term.
type Position struct{ Seq, Term, Writer int64 }

// Entry is a row of the journal.
type Entry struct {
	Position
	// Commands counts those of all entries up to and including this one.
	Commands int64
	// Confirmed is the last entry of this term whose commit had been acknowledged when this one was written, or 0.
	Confirmed int64
	// Successor is set in the last entry of a master that has resigned. It names the next one, or is empty for any.
	Successor *string
	Body      []byte
}

// ErrUnconfirmed is the error of a commit that has taken place on the primary, and perhaps not on its synchronous standby.
var ErrUnconfirmed = errors.New("the commit has not been confirmed by the synchronous standby")

const cancelledWait = "cancelled wait"

// noteCancelledWait notes that a commit has stopped waiting for the standby. PostgreSQL then reports success, with a warning
// that has no code of its own.
func noteCancelledWait(conn *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" {
		conn.CustomData()[cancelledWait] = true
	}
}

// durably makes that warning arrive and the commit wait for the disk, whatever the settings are by now, unless unsafe ones are
// allowed. It lasts until the commit.
const durably = `set_config('client_min_messages', 'warning', true) heard,
	set_config('synchronous_commit', coalesce(nullif(current_setting('synchronous_commit'), 'off'), '@least'), true) synced`

// commit runs a statement that inserts one row, unless it is fenced.
func (db *DB) commit(ctx context.Context, statement string, args ...any) error {
	conn, err := db.urgent.Acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	notes := conn.Conn().PgConn().CustomData()
	delete(notes, cancelledWait)
	tag, err := conn.Exec(ctx, db.sql(statement), args...)
	switch {
	case hasCode(err, readOnlyTransaction):
		db.Reconnect()
	case err == nil && tag.RowsAffected() == 0:
		return ErrFenced
	case err == nil && notes[cancelledWait] != nil:
		return ErrUnconfirmed
	}
	return err
}

// Append adds an entry if its predecessor is the same writer's, and the last. That is the fence. The predecessor is locked,
// because a statement that is delayed for long could otherwise still see it after both it and its successor were pruned.
func (db *DB) Append(ctx context.Context, e *Entry) error {
	return db.commit(ctx, `
		INSERT INTO @.journal SELECT seq + 1, term, writer, $3, $4, $5, $6
		FROM (SELECT seq, term, writer FROM @.journal WHERE seq = $1 AND writer = $2 FOR KEY SHARE) last, `+durably+`
		ON CONFLICT DO NOTHING`, e.Seq-1, e.Writer, e.Commands, e.Confirmed, e.Successor, e.Body)
}

// TakeOver begins the next term with the entry after last, if that is still the last.
func (db *DB) TakeOver(ctx context.Context, last Position, writer int64, member, lineage string) error {
	return db.commit(ctx, `
		WITH first AS (
			INSERT INTO @.journal SELECT seq + 1, term + 1, $3, commands, 0
			FROM (SELECT seq, term, commands FROM @.journal WHERE seq = $1 AND writer = $2 FOR KEY SHARE) last, `+durably+`
			WHERE EXISTS (SELECT FROM @.store WHERE stopped = '' AND lineage = $5 AND version = $6)
			ON CONFLICT DO NOTHING RETURNING term, seq, writer)
		INSERT INTO @.terms SELECT term, seq, writer, $4 FROM first`, last.Seq, last.Writer, writer, member, lineage, Version)
}

// Committed reports whether an entry is or was part of the journal. The terms still tell after it has been pruned.
func (db *DB) Committed(ctx context.Context, p Position) (committed bool, err error) {
	err = db.urgent.QueryRow(ctx, db.sql(`SELECT `+contains+` FROM `+positions), columns(p)...).Scan(&committed)
	return committed, err
}

const (
	// positions is a table p of the arguments that columns returns.
	positions = `unnest($1::bigint[], $2::bigint[], $3::bigint[]) p(seq, term, writer)`
	// contains is whether the journal's history has entry p.
	contains = `((SELECT writer FROM @.terms WHERE term = p.term) IS NOT DISTINCT FROM p.writer AND
		p.seq <= coalesce((SELECT seq - 1 FROM @.terms WHERE term = p.term + 1), (SELECT max(seq) FROM @.journal)))`
	// lacks is whether it has not, as far as the terms reach back.
	lacks = `NOT ` + contains + ` AND p.term >= (SELECT min(term) FROM @.terms)`
)

func columns(all ...Position) []any {
	var seqs, terms, writers []int64
	for _, p := range all {
		seqs, terms, writers = append(seqs, p.Seq), append(terms, p.Term), append(writers, p.Writer)
	}
	return []any{seqs, terms, writers}
}

// Look is the state of the group at one moment.
type Look struct {
	Version          int
	Lineage, Stopped string
	// Head is the last entry, without its body, and Master the member that wrote it.
	Head   Entry
	Master string
	// Summary counts the commands that the summary includes.
	Summary int64
	// Lacks says for each position that was asked about whether the journal's history lacks it.
	Lacks []bool
}

// Look reads the state of the group, and looks for some entries in its history.
func (db *DB) Look(ctx context.Context, known ...Position) (l Look, err error) {
	var standby bool
	h := &l.Head
	err = db.urgent.QueryRow(ctx, db.sql(`
		SELECT pg_is_in_recovery(), version, lineage, stopped, h.seq, h.term, h.writer, h.commands, h.confirmed, h.successor,
			(SELECT member FROM @.terms WHERE term = h.term), (SELECT commands FROM @.summary), ARRAY(SELECT `+lacks+` FROM `+positions+`)
		FROM @.store, (SELECT * FROM @.journal ORDER BY seq DESC LIMIT 1) h`), columns(known...)...).
		Scan(&standby, &l.Version, &l.Lineage, &l.Stopped, &h.Seq, &h.Term, &h.Writer, &h.Commands, &h.Confirmed, &h.Successor, &l.Master, &l.Summary, &l.Lacks)
	// A pooler can lead to a standby on an old connection, and its lag must not pass for a loss.
	if err == nil && standby {
		db.Reconnect()
		err = errReadOnly
	}
	return l, err
}

// Entries returns the counts and the bodies of the entries from and to these numbers that have commands.
func (db *DB) Entries(ctx context.Context, from, to int64) ([]Entry, error) {
	rows, _ := db.bulk.Query(ctx, db.sql(`SELECT commands, body FROM @.journal WHERE seq BETWEEN $1 AND $2 AND body IS NOT NULL ORDER BY seq`), from, to)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (e Entry, err error) {
		err = row.Scan(&e.Commands, &e.Body)
		return e, err
	})
}

// EndAbandoned ends sessions of this role that have written to the schema, and then waited for their client for at least this
// long. That happens if a node vanishes between a statement and its commit, and would block its successor until TCP gives up.
func (db *DB) EndAbandoned(ctx context.Context, after time.Duration) error {
	_, err := db.urgent.Exec(ctx, `
		SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE usename = current_user AND datname = current_database() AND application_name = current_setting('application_name')
			AND wait_event = 'ClientRead' AND state_change < now() - $2::interval
			AND pid IN (SELECT pid FROM pg_locks JOIN pg_class c ON c.oid = relation JOIN pg_namespace n ON n.oid = relnamespace
				WHERE nspname = $1 AND relname = ANY($3) AND mode = 'RowExclusiveLock')`, db.config.Schema, after, tables)
	return err
}
