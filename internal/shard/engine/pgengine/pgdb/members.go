package pgdb

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// memberTime is how long a node counts as a member after it has last announced itself.
const memberTime = 10 * time.Second

// Member is a running node.
type Member struct {
	engine.Member
	// Reach is how many nodes of its cluster it is in contact with, less something for each broken link.
	Reach int
}

// Announce says that a node is running, and forgets those that are not. It does not wait for the disk or for a standby.
func (db *DB) Announce(ctx context.Context, m Member) error {
	_, err := db.urgent.Exec(ctx, db.sql(`
		WITH gone AS (DELETE FROM @.members WHERE identity IN (
			SELECT identity FROM @.members WHERE identity <> $1 AND seen < now() - $4::interval FOR UPDATE SKIP LOCKED))
		INSERT INTO @.members SELECT $1, $2, $3, $5, now() FROM set_config('synchronous_commit', 'off', true)
		ON CONFLICT (identity) DO UPDATE SET seen = now(), reach = $5`), m.Identity, m.ID, m.Address, memberTime, m.Reach)
	return err
}

// Leave removes a member at once.
func (db *DB) Leave(ctx context.Context, identity string) error {
	_, err := db.urgent.Exec(ctx, db.sql(`DELETE FROM @.members USING set_config('synchronous_commit', 'off', true) WHERE identity = $1`), identity)
	return err
}

// Members returns the running nodes by name. Of several with one name, it has the one that was seen last.
func (db *DB) Members(ctx context.Context) ([]Member, error) {
	rows, _ := db.urgent.Query(ctx, db.sql(`
		SELECT DISTINCT ON (name) name, identity, address, reach, greatest(now() - seen, '0') FROM @.members
		WHERE seen >= now() - $1::interval ORDER BY name, seen DESC`), memberTime)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (Member, error) {
		m := Member{Member: engine.Member{Voter: true}}
		err := row.Scan(&m.ID, &m.Identity, &m.Address, &m.Reach, &m.Silent)
		return m, err
	})
}

// Addresses returns those of the last members, however long ago they were seen. In a copy, they are the members of the original.
func (db *DB) Addresses(ctx context.Context) (addresses []string, err error) {
	err = db.urgent.QueryRow(ctx, db.sql(`SELECT ARRAY(SELECT address FROM @.members WHERE address <> '' ORDER BY seen DESC LIMIT 16)`)).Scan(&addresses)
	return addresses, err
}
