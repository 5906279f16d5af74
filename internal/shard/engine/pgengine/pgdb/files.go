package pgdb

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// ChunkBytes is the size of each row of a file. It fills one page of the table, so that the row needs no TOAST, and moves to
// another page when it is updated.
const ChunkBytes = 8000

// leads is whether writer $1 has the newest term. It fences the writes outside the journal.
const leads = `(SELECT writer FROM @.terms ORDER BY term DESC LIMIT 1) = $1`

// WriteChunks stores data, whose length is a multiple of ChunkBytes, as the chunks from first on. It can be repeated. The commit
// does not wait for the disk, because that of the checkpoint which names the file does.
func (db *DB) WriteChunks(ctx context.Context, writer, file int64, first int, data []byte) error {
	var ok bool
	err := db.bulk.QueryRow(ctx, db.sql(`
		WITH fence AS (SELECT `+leads+` AS ok FROM set_config('synchronous_commit', 'off', true)),
		written AS (
			INSERT INTO @.chunks SELECT $2, $3 + i, substring($4::bytea FROM i * $5 + 1 FOR $5)
			FROM fence, generate_series(0, $6 - 1) i WHERE ok ON CONFLICT DO NOTHING)
		SELECT ok FROM fence`), writer, file, first, data, ChunkBytes, len(data)/ChunkBytes).Scan(&ok)
	if err == nil && !ok {
		return ErrFenced
	}
	return err
}

// ReadChunks returns count chunks from first on.
func (db *DB) ReadChunks(ctx context.Context, file int64, first, count int) ([]byte, error) {
	data := make([]byte, 0, count*ChunkBytes)
	var chunk pgtype.DriverBytes
	rows, _ := db.bulk.Query(ctx, db.sql(`SELECT data FROM @.chunks WHERE file = $1 AND n >= $2 AND n < $3 ORDER BY n`), file, first, first+count)
	_, err := pgx.ForEachRow(rows, []any{&chunk}, func() error {
		data = append(data, chunk...)
		return nil
	})
	if err == nil && len(data) != count*ChunkBytes {
		err = fmt.Errorf("%w: file %d lacks chunks from %d on", ErrMissing, file, first)
	}
	return data, err
}

// Files returns the files that have chunks. It goes through the index from one to the next.
func (db *DB) Files(ctx context.Context) ([]int64, error) {
	rows, _ := db.bulk.Query(ctx, db.sql(`
		WITH RECURSIVE f AS (
			SELECT min(file) AS id FROM @.chunks
			UNION ALL SELECT (SELECT min(file) FROM @.chunks WHERE file > id) FROM f WHERE id IS NOT NULL)
		SELECT id FROM f WHERE id IS NOT NULL`))
	return pgx.CollectRows(rows, pgx.RowTo[int64])
}

// Checkpoint is the state from which a new master starts.
type Checkpoint struct {
	// ID grows from one to the next, so that a delayed statement cannot bring back an older one.
	ID int64
	// From is the first entry of the journal that it may lack.
	From int64
	Body []byte
}

// Checkpoint reads the checkpoint. Its body is nil before the first one was saved.
func (db *DB) Checkpoint(ctx context.Context) (c Checkpoint, err error) {
	err = db.bulk.QueryRow(ctx, db.sql(`SELECT id, from_seq, body FROM @.checkpoint`)).Scan(&c.ID, &c.From, &c.Body)
	return c, err
}

// SaveCheckpoint replaces the checkpoint, if the database has all that it builds on: the entry last, and that many chunks of the
// files that are new. A crash or a failover may have lost them.
func (db *DB) SaveCheckpoint(ctx context.Context, c Checkpoint, last Position, files []int64, chunks int64) error {
	tag, err := db.bulk.Exec(ctx, db.sql(`
		UPDATE @.checkpoint SET id = $2, from_seq = $4, body = $5
		WHERE id <= $2 AND `+leads+` AND EXISTS (SELECT FROM @.journal WHERE seq = $3 AND writer = $1)
			AND (SELECT count(*) FROM @.chunks WHERE file = ANY($6)) = $7`), last.Writer, c.ID, last.Seq, c.From, c.Body, files, chunks)
	if err == nil && tag.RowsAffected() == 0 {
		return ErrFenced
	}
	return err
}

// superseded is whether writer $1 may delete what checkpoint $2 no longer needs.
const superseded = leads + ` AND (SELECT id FROM @.checkpoint) = $2`

// DeleteFile deletes a file that a checkpoint does not need, and returns its size.
func (db *DB) DeleteFile(ctx context.Context, writer, checkpoint, file int64) (int64, error) {
	tag, err := db.bulk.Exec(ctx, db.sql(`DELETE FROM @.chunks WHERE file = $3 AND `+superseded), writer, checkpoint, file)
	return tag.RowsAffected() * ChunkBytes, err
}

// KeptTerms is how many terms are remembered.
const KeptTerms = 10000

// Prune deletes the entries before c.From. It begins at the watermark from, so that it need not pass the dead rows before that.
func (db *DB) Prune(ctx context.Context, writer int64, c Checkpoint, from int64) error {
	_, err := db.bulk.Exec(ctx, db.sql(`
		WITH old AS (DELETE FROM @.terms WHERE term < (SELECT max(term) FROM @.terms) - $5 AND `+superseded+`)
		DELETE FROM @.journal WHERE seq >= $3 AND seq < $4 AND `+superseded), writer, c.ID, from, c.From, KeptTerms)
	return err
}

// Summary returns the copy of bucket 0 for the members that are not the master, and how many commands it includes.
func (db *DB) Summary(ctx context.Context) (commands int64, body []byte, err error) {
	err = db.bulk.QueryRow(ctx, db.sql(`SELECT commands, body FROM @.summary`)).Scan(&commands, &body)
	return commands, body, err
}

// SaveSummary replaces the summary, which includes no entry after last.
func (db *DB) SaveSummary(ctx context.Context, last Position, commands int64, body []byte) error {
	_, err := db.bulk.Exec(ctx, db.sql(`
		UPDATE @.summary SET commands = $3, body = $4
		WHERE commands < $3 AND `+leads+` AND $2 <= (SELECT max(seq) FROM @.journal)`), last.Writer, last.Seq, commands, body)
	return err
}
