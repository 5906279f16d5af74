package relay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// A page ends at either limit.
const pageRows, pageBytes = 1000, 4 << 20

// A position says that all rows up to cursor that the snapshot can see are gone, in a blocked lane, or for another namespace.
// The zero value is the start.
type position struct {
	cursor   int64
	snapshot *string
}

// pageOf makes the query for a page. One extra row, the head, has the database's time, and the cursor and snapshot that follow a page
// that is not full. It comes from the same statement, so that its snapshot is exactly the one in which the page was read.
func pageOf(candidates, cursor string) string {
	return fmt.Sprintf(`SELECT true AS head, (%s)::bigint AS seq, 0::bigint, '', '', 0::bigint, '', '', NULL, NULL, '', statement_timestamp(),
		pg_current_snapshot()::text AS snapshot
	UNION ALL (SELECT false, seq, total, lane, queue, (date_part('epoch', statement_timestamp() - created_at) * 1e6)::bigint, id::text, kind, payload::text,
		nullif(CASE WHEN options ? 'firstAddedAt' THEN options - 'firstAddedAt' ELSE options END - 'namespace', '{}')::text,
		coalesce(options ->> 'namespace', ''), CASE WHEN options ? 'unique' THEN `+contentTime+` END, ''::text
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
	// lanePage leaves out the rows that wait for a relay of another namespace.
	lanePage   = pageOf(`SELECT * FROM switchyard_outbox.tasks WHERE lane = $1 AND (NOT $2 OR coalesce(options ->> 'namespace', '') IN ('', $3))`, "0")
	chosenPage = pageOf(`SELECT * FROM switchyard_outbox.tasks WHERE seq = ANY ($1)`, "0")
)

func seconds(s float64) time.Duration {
	return time.Duration(min(max(s, 0), api.MaxRelayedAge.Seconds()) * float64(time.Second))
}

func (o *outcome) read(ctx context.Context, tx pgx.Tx, query string, args []any) error {
	var (
		head                             bool
		seq, total                       int64
		ageMicros                        int64
		lane, queue, id, kind, namespace string
		snapshot                         string
		payload, options                 []byte
		at                               pgtype.Timestamptz
		now                              time.Time
	)
	o.readAt = time.Now()
	rows, _ := tx.Query(ctx, query, args...) // ForEachRow returns its error.
	_, err := pgx.ForEachRow(rows, []any{&head, &seq, &total, &lane, &queue, &ageMicros, &id, &kind, &payload, &options, &namespace, &at, &snapshot}, func() error {
		if head {
			o.next = position{cursor: seq, snapshot: new(snapshot)}
			now = at.Time
			return nil
		}
		r := &row{seq: seq, lane: lane, queue: queue, namespace: namespace, age: seconds(float64(ageMicros) / 1e6), contentAt: at.Time}
		r.decode(id, kind, payload, options)
		o.rows = append(o.rows, r)
		o.full = o.full || len(o.rows) == pageRows || total >= pageBytes
		return nil
	})
	for _, r := range o.rows {
		if !r.contentAt.IsZero() {
			r.contentAge = seconds(now.Sub(r.contentAt).Seconds())
		}
	}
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
		r := &row{state: deferred, task: new(v1.TaskSpec)}
		return r, stored.Scan(&r.seq, &r.blocker, &r.queue, &r.task.Id)
	})
}

// followGroups defers the rows whose groups have rows in a side lane.
func followGroups(ctx context.Context, tx pgx.Tx, page []*row) error {
	groups := map[string][]*row{}
	for _, r := range page {
		name := r.sideLane() + r.group()
		if r.lane == r.queue && r.group() != "" && r.state == undecided {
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
			r.deferTo(r.sideLane(), errParentWaits)
		}
	}
	return err
}

// lookAhead limits the rows after a page in which referencedIDs looks.
const lookAhead = 100_000

// referencedIDs returns the IDs of the rows of a page that other rows name as their parent or batch.
func referencedIDs(ctx context.Context, tx pgx.Tx, page []*row) (map[string]bool, error) {
	named := map[string]bool{}
	var ids []string
	for _, r := range page {
		ids = append(ids, r.task.Id)
		for _, name := range r.refs() {
			named[name.id] = true
		}
	}
	var id string
	rows, _ := tx.Query(ctx, `SELECT DISTINCT ref ->> 'id' FROM (SELECT options FROM switchyard_outbox.tasks WHERE seq > $1 ORDER BY seq LIMIT $2) later, `+
		refsOfRow+` WHERE options ?| '{after,batch}' AND ref ->> 'id' = ANY ($3)`, page[0].seq, lookAhead, ids)
	_, err := pgx.ForEachRow(rows, []any{&id}, func() error {
		named[id] = true
		return nil
	})
	return named, err
}
