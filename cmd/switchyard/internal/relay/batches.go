package relay

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// A queue can be full of tasks that wait for batches. Only members make room then, but they may be on a later page, or behind a
// refused row: one of their group, a parent, or whatever those wait for. All these rows block the batch. They are sent ahead of the
// rest, in their order, and the server admits them beyond its limit.

// A link is what a waiting row has to follow.
type link struct {
	seq int64
	// id and group begin with the queue. group is empty if the row has none.
	id, group string
	refs      []string
	// member says that its batch has reached the full queue.
	member bool
}

// blockers finds the rows that block batches. It has to see the rows from the newest to the oldest.
type blockers struct {
	ids, groups map[string]bool
	seqs        []int64
}

func (b *blockers) see(l link) {
	if !l.member && !b.ids[l.id] && !b.groups[l.group] {
		return
	}
	for _, id := range l.refs {
		b.ids[id] = true
	}
	if l.group != "" {
		b.groups[l.group] = true
	}
	// The oldest ones make the page.
	b.seqs = append(b.seqs[max(len(b.seqs)+1-pageRows, 0):], l.seq)
}

const selectLinks = `WITH members AS (
		SELECT seq FROM switchyard_outbox.tasks t WHERE options -> 'batch' IS NOT NULL AND coalesce(nullif(options #>> '{batch,queue}', ''), queue) = $1
			AND NOT EXISTS (SELECT FROM switchyard_outbox.tasks f WHERE f.id = (t.options #>> '{batch,id}')::uuid) ORDER BY seq LIMIT $2)
	SELECT seq, queue || '/' || id, coalesce(queue || '/' || coalesce(nullif(options ->> 'key', ''), options #>> '{unique,value}'), ''),
		ARRAY(SELECT coalesce(nullif(ref ->> 'queue', ''), queue) || '/' || (ref ->> 'id') FROM ` + refsOfRow + ` WHERE ref ->> 'id' IS NOT NULL),
		seq IN (SELECT seq FROM members)
	FROM switchyard_outbox.tasks WHERE seq <= (SELECT max(seq) FROM members) ORDER BY seq DESC`

// refsOfRow is a table of the parents and the batch of a row.
const refsOfRow = `jsonb_array_elements(coalesce(options -> 'after', '[]') || jsonb_build_array(options -> 'batch')) AS ref`

// batchBlockers returns a page of the rows that block the batches of a queue.
func (db *DB) batchBlockers(ctx context.Context, queue string) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	b := blockers{ids: map[string]bool{}, groups: map[string]bool{}}
	err := pgx.BeginTxFunc(ctx, db.pool, begin, func(tx pgx.Tx) error {
		var l link
		rows, _ := tx.Query(ctx, selectLinks, queue, pageRows) // ForEachRow returns its error.
		_, err := pgx.ForEachRow(rows, []any{&l.seq, &l.id, &l.group, &l.refs, &l.member}, func() error {
			b.see(l)
			return nil
		})
		return err
	})
	return b.seqs, err
}

// unblockBatches sends the rows that block the batches of a full queue, and returns them.
func (r *Relay) unblockBatches(ctx context.Context, queue string, lane *blockedLane) []*row {
	began := time.Now()
	if began.Before(lane.searchDue) {
		return nil
	}
	seqs, err := r.DB.batchBlockers(ctx, queue)
	// The search may read the whole table, so it gets a tenth of the time.
	lane.searchDue = began.Add(10 * time.Since(began))
	if err != nil && ctx.Err() == nil {
		r.report(outcome{}, r.DB.afterFailure(err))
	}
	if err != nil || len(seqs) == 0 {
		return nil
	}
	o, _ := r.round(ctx, blockerRound, seqs) // It has reported its error.
	return o.rows
}
