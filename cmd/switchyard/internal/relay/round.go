package relay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// A page ends at either limit.
const pageRows, pageBytes = 1000, 4 << 20

// The advisory locks of the two loops. The migration has the same first number.
const lockSpace, mainLock, heldLock = 1398361922, 1, 2

// roundLimit is how long a round may take, and how long a frozen relay keeps its lock.
const roundLimit = 20 * time.Second

// The table's statistics are nearly always wrong, so the planner is left no choice.
var begin = pgx.TxOptions{BeginQuery: fmt.Sprintf(`BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL idle_in_transaction_session_timeout = %d;
	SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off`, roundLimit.Milliseconds())}

// A position says that all rows up to cursor that the snapshot can see are gone or in a held lane. The zero value is the start.
type position struct {
	cursor   int64
	snapshot *string
}

// pageOf makes the query for a page. Its first row has the position that follows a page that is not full.
func pageOf(candidates, cursor string) string {
	return fmt.Sprintf(`SELECT true AS head, (%s)::bigint AS seq, 0::bigint, pg_current_snapshot()::text, '', 0::float8, '', '', NULL, NULL, ''
	UNION ALL (SELECT false, seq, total, lane, queue, extract(epoch FROM statement_timestamp() - created_at)::float8, id::text, kind, payload::text,
		nullif(options - 'namespace', '{}')::text, coalesce(options ->> 'namespace', '')
		FROM (SELECT *, sum(bytes) OVER (ORDER BY seq) AS total FROM (%s ORDER BY seq LIMIT %d) c) p WHERE total - bytes < %d ORDER BY seq)`,
		cursor, candidates, pageRows, pageBytes)
}

var (
	// "seq + 0" keeps the search for late commits on the index of transactions.
	mainPage = pageOf(fmt.Sprintf(`
		(SELECT * FROM switchyard_outbox.tasks WHERE seq > $1 AND lane <> ALL ($3) ORDER BY seq LIMIT %d)
		UNION ALL SELECT * FROM switchyard_outbox.tasks WHERE seq + 0 <= $1 AND lane <> ALL ($3)
			AND xact >= pg_snapshot_xmax($2::pg_snapshot) AND xact < pg_snapshot_xmax(pg_current_snapshot())
		UNION ALL SELECT * FROM switchyard_outbox.tasks WHERE seq + 0 <= $1 AND lane <> ALL ($3)
			AND xact = ANY (ARRAY(SELECT x FROM pg_snapshot_xip($2::pg_snapshot) x WHERE pg_visible_in_snapshot(x, pg_current_snapshot())))`, pageRows),
		`coalesce((SELECT seq FROM switchyard_outbox.tasks WHERE seq > $1 ORDER BY seq DESC LIMIT 1), $1)`)
	lanePage = pageOf(`SELECT * FROM switchyard_outbox.tasks WHERE lane = $1`, "0")
	// memberPage has the rows of a lane whose batches have reached the server, and which overtake no row of their group.
	memberPage = pageOf(`SELECT t.* FROM switchyard_outbox.tasks t JOIN (
			SELECT min(seq) AS seq FROM switchyard_outbox.tasks WHERE lane = $1
			GROUP BY coalesce('/' || coalesce(nullif(options ->> 'key', ''), options #>> '{unique,value}'), seq::text) HAVING bool_or(options ? 'batch')
		) heads USING (seq)
		WHERE options ? 'batch' AND NOT EXISTS (SELECT FROM switchyard_outbox.tasks f WHERE f.id = (t.options #>> '{batch,id}')::uuid)`, "0")
)

// An outcome is what a round has done.
type outcome struct {
	// locked is false if another relay was at work.
	locked, full bool
	rows         []*row
	next         position
}

// round relays one page, and gives the server that much time for it.
func (r *Relay) round(ctx context.Context, lock int, patience time.Duration, query string, args ...any) (o outcome, err error) {
	// A relay that is told to stop finishes its round, so that no added task keeps its row.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), roundLimit)
	defer cancel()
	err = pgx.BeginTxFunc(ctx, r.DB.pool, begin, func(tx pgx.Tx) error {
		var version int
		err := tx.QueryRow(ctx, "SELECT pg_try_advisory_xact_lock($1, $2), switchyard_outbox.version()", lockSpace, lock).Scan(&o.locked, &version)
		if err = cmp.Or(err, checkVersion(version)); err != nil || !o.locked {
			return err
		}
		if err := o.read(ctx, tx, r.Namespace, query, args); err != nil || len(o.rows) == 0 {
			return err
		}
		outside, err := parentsOutside(ctx, tx, o.rows)
		if err = cmp.Or(err, followGroups(ctx, tx, o.rows)); err != nil {
			return err
		}
		sending, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		r.send(sending, o.rows, outside)
		return settle(ctx, tx, o.rows)
	})
	if err != nil {
		o = outcome{}
	}
	r.report(o, explain(err))
	return o, err
}

func (o *outcome) read(ctx context.Context, tx pgx.Tx, namespace, query string, args []any) error {
	var (
		head                         bool
		seq, total                   int64
		age                          float64
		lane, queue, id, kind, meant string
		payload, options             []byte
	)
	rows, _ := tx.Query(ctx, query, args...) // ForEachRow returns its error.
	_, err := pgx.ForEachRow(rows, []any{&head, &seq, &total, &lane, &queue, &age, &id, &kind, &payload, &options, &meant}, func() error {
		if head {
			o.next = position{seq, new(lane)}
			return nil
		}
		r := &row{seq: seq, lane: lane, queue: queue, age: time.Duration(max(age, 0) * float64(time.Second))}
		if r.decode(id, kind, payload, options); meant != "" && meant != namespace {
			r.reject(reason.New(codes.InvalidArgument, reason.InvalidNamespace, nil, "the task is for namespace %q, but the relay serves %q", meant, namespace))
		}
		o.rows = append(o.rows, r)
		o.full = o.full || len(o.rows) == pageRows || total >= pageBytes
		return nil
	})
	slices.SortFunc(o.rows, func(a, b *row) int { return cmp.Compare(a.seq, b.seq) })
	if o.full {
		o.next.cursor = o.rows[len(o.rows)-1].seq
	}
	return err
}

// parentsOutside returns the rows to which a page refers, and which it does not have.
func parentsOutside(ctx context.Context, tx pgx.Tx, page []*row) ([]*row, error) {
	var ids []string
	var seqs []int64
	for _, r := range page {
		for _, name := range r.refs() {
			ids = append(ids, name.id)
		}
		seqs = append(seqs, r.seq)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	rows, _ := tx.Query(ctx, "SELECT seq, lane, queue, id::text FROM switchyard_outbox.tasks WHERE id = ANY ($1::uuid[]) AND seq <> ALL ($2)", ids, seqs)
	return pgx.CollectRows(rows, func(stored pgx.CollectableRow) (*row, error) {
		r := &row{fate: left, task: new(v1.TaskSpec)}
		return r, stored.Scan(&r.seq, &r.blocker, &r.queue, &r.task.Id)
	})
}

// followGroups leaves the rows whose groups have rows in a side lane.
func followGroups(ctx context.Context, tx pgx.Tx, page []*row) error {
	groups := map[string][]*row{}
	for _, r := range page {
		if name := r.sideLane() + r.group(); r.lane == r.queue && r.group() != "" && r.fate == undecided {
			groups[name] = append(groups[name], r)
		}
	}
	if len(groups) == 0 {
		return nil
	}
	rows, _ := tx.Query(ctx, `SELECT name FROM unnest($1::text[]) name, LATERAL (SELECT FROM switchyard_outbox.tasks WHERE lane <> queue
		AND lane || coalesce(nullif(options ->> 'key', ''), options #>> '{unique,value}') = name LIMIT 1) t`,
		slices.Collect(maps.Keys(groups)))
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	for _, name := range names {
		for _, r := range groups[name] {
			r.leave(r.sideLane(), errParentWaits)
		}
	}
	return err
}

// settle stores the fate of each row.
func settle(ctx context.Context, tx pgx.Tx, page []*row) error {
	var gone []int64
	var b pgx.Batch
	for _, r := range page {
		if r.fate == rejected {
			why := reason.From(r.why)
			b.Queue(`WITH r AS (DELETE FROM switchyard_outbox.tasks WHERE seq = $1 RETURNING *)
				INSERT INTO switchyard_outbox.rejected (seq, created_at, id, bytes, queue, kind, payload, options, reason, message)
				SELECT seq, created_at, id, bytes, queue, kind, payload, options, $2, $3 FROM r`, r.seq, cmp.Or(why.Reason(), reason.RequestTooLarge), ascii(why.Message()))
		} else if r.fate == added {
			gone = append(gone, r.seq)
		} else if r.blocker != r.lane {
			// With a new transaction ID, other relays find it again.
			b.Queue("UPDATE switchyard_outbox.tasks SET lane = $2, xact = DEFAULT WHERE seq = $1", r.seq, r.blocker)
		}
	}
	b.Queue("DELETE FROM switchyard_outbox.tasks WHERE seq = ANY ($1)", gone)
	return tx.SendBatch(ctx, &b).Close()
}

// ascii makes a message fit for a database in any encoding.
func ascii(message string) string {
	quoted := strconv.QuoteToASCII(message)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}
