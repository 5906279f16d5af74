package relay

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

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

// Expressions over a row of either table. A retry gives a row a new created_at, and notes the first one in its options.
const (
	contentTime  = `coalesce((options ->> 'firstAddedAt')::timestamptz, created_at)`
	newestWins   = `options #>> '{unique,mode}' IN ('MODE_REPLACE', 'MODE_DEBOUNCE', 'MODE_RUN_AGAIN')`
	uniqueName   = `ARRAY[queue, coalesce(options ->> 'key', ''), options #>> '{unique,value}']`
	datedOptions = `CASE WHEN ` + newestWins + ` THEN options || jsonb_build_object('firstAddedAt', ` + contentTime + `) ELSE options END`
)

// Retry puts rejected rows at the end of the outbox, as if they were added now. Like a redrive, it ends those that would replace
// newer content instead.
func (db *DB) Retry(ctx context.Context, s Selection) (retried, superseded int64, err error) {
	version, err := db.Version(ctx)
	if err != nil {
		return 0, 0, err
	}
	marked := "superseded"
	options := datedOptions
	if version < ownerVersion {
		marked, options = "false", "options" // An older relay would reject the note.
	}
	err = db.pool.QueryRow(ctx, `
		WITH taken AS (`+takeRejected+` RETURNING *, CASE WHEN `+newestWins+` THEN `+uniqueName+` END AS name, `+contentTime+` AS content_at),
		waiting AS (SELECT `+uniqueName+` AS name, max(`+contentTime+`) AS newest FROM switchyard_outbox.tasks WHERE `+newestWins+` GROUP BY 1),
		compared AS (
			SELECT *, greatest(newest, max(content_at) OVER (PARTITION BY name ORDER BY seq)) > content_at AND name IS NOT NULL AS outdated
			FROM taken LEFT JOIN waiting USING (name)),
		retried AS (
			INSERT INTO switchyard_outbox.tasks (id, bytes, lane, queue, kind, payload, options)
			SELECT id, bytes, queue, queue, kind, payload, `+options+` FROM compared WHERE NOT outdated AND NOT `+marked+` ORDER BY seq RETURNING 1)
		SELECT count(*), (SELECT count(*) FROM taken) - count(*) FROM retried`, s.IDs, s.Queue, s.Reason).Scan(&retried, &superseded)
	return retried, superseded, err
}

// Discard deletes rejected rows, and returns their number.
func (db *DB) Discard(ctx context.Context, s Selection) (int64, error) {
	if _, err := db.Version(ctx); err != nil {
		return 0, err
	}
	tag, err := db.pool.Exec(ctx, takeRejected, s.IDs, s.Queue, s.Reason)
	return tag.RowsAffected(), err
}

// rejectWhere makes the statement that rejects some rows with the reason $1 and the message $2.
func rejectWhere(condition string) string {
	return `WITH r AS (DELETE FROM switchyard_outbox.tasks WHERE ` + condition + ` RETURNING *)
		INSERT INTO switchyard_outbox.rejected (seq, created_at, id, bytes, queue, kind, payload, options, reason, message)
		SELECT seq, created_at, id, bytes, queue, kind, payload, options, $1, $2 FROM r`
}

// markSuperseded marks the rejected rows for which a page has added newer content. The server forgets that content once it has run.
func markSuperseded(b *pgx.Batch, page []*row, namespace string) {
	var queues, keys, values []string
	var times []time.Time
	var seqs []int64
	for _, r := range page {
		if r.state == added && r.task.Unique.GetMode() > v1.Unique_MODE_KEEP_FIRST {
			queues = append(queues, r.queue)
			keys = append(keys, r.task.Key)
			values = append(values, r.task.Unique.Value)
			times = append(times, r.contentAt)
			seqs = append(seqs, r.seq)
		}
	}
	if len(seqs) == 0 {
		return
	}
	b.Queue(`UPDATE switchyard_outbox.rejected SET superseded = true
		FROM unnest($1::text[], $2::text[], $3::text[], $4::timestamptz[], $5::bigint[]) AS newer (in_queue, key, value, at, number)
		WHERE NOT superseded AND options #>> '{unique,value}' = value AND `+uniqueName+` = ARRAY[in_queue, key, value] AND `+newestWins+`
			AND (`+contentTime+`, seq) < (at, number) AND coalesce(options ->> 'namespace', '') IN ('', $6)`, queues, keys, values, times, seqs, namespace)
}
