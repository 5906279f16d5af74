package pgdb

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Watermark is an entry of a group's journal whose commit was acknowledged. Its position is zero if only the group is known.
type Watermark struct {
	Lineage string
	Position
}

// Stop records that the group of a lineage lacks a watermark. No node leads it afterwards. The statement checks that again, because
// it may reach another server than the look before it. The group takes the lineage of the watermark, so that AcceptLoss outranks that.
func (db *DB) Stop(ctx context.Context, lineage string, lacking Watermark, why string) error {
	_, err := db.urgent.Exec(ctx, db.sql(`
		UPDATE @.store SET stopped = coalesce(nullif(stopped, ''), $6), lineage = $5 FROM `+positions+`, `+durably+`
		WHERE lineage = $4 AND (lineage <> $5 OR stopped = '' AND `+lacks+`)`), append(columns(lacking.Position), lineage, lacking.Lineage, why)...)
	return err
}

// AcceptLoss lets the group go on with what it has, under a new ID that voids all earlier watermarks. was is the store about which the
// operator has decided.
//
// A restored database does not know the losses that were accepted after its time. So the generation is at least the server's clock.
func (db *DB) AcceptLoss(ctx context.Context, was Store) error {
	var seconds int
	if err := db.bulk.QueryRow(ctx, `SELECT extract(epoch FROM now() - '2026-01-01 UTC')::bigint`).Scan(&seconds); err != nil {
		return err
	}
	tag, err := db.bulk.Exec(ctx, db.sql(`WITH gone AS (DELETE FROM @.members) UPDATE @.store SET stopped = '', lineage = $2 FROM `+durably+` WHERE lineage = $1`),
		was.Lineage, engine.LaterGroup(was.Lineage, seconds, rand.Text()))
	if err == nil && tag.RowsAffected() == 0 {
		err = errors.New("its state has changed meanwhile; nothing was changed; run the command again")
	}
	return err
}

// Neighbours returns the replica sets of a cluster that are in these other schemas. A restored set may be older than they are.
func (db *DB) Neighbours(ctx context.Context, cluster string, schemas []string) (sets []string, err error) {
	for _, schema := range schemas {
		var set string
		err := db.bulk.QueryRow(ctx, `SELECT replica_set FROM `+pgx.Identifier{schema, "store"}.Sanitize()+` WHERE cluster = $1 AND lineage <> ''`, cluster).Scan(&set)
		if err == nil {
			sets = append(sets, set)
		} else if !errors.Is(err, pgx.ErrNoRows) && !hasCode(err, insufficientPrivilege, undefinedColumn) && !IsDropped(err) {
			return nil, err
		}
	}
	return sets, nil
}
