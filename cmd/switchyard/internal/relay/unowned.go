package relay

import (
	"context"
	"fmt"
)

// An outbox of version 1 has no owner, and a migrated one has none until a relay claims it. A development server has to tell from
// other signs that it feeds a production server.

// productionKey is a key in the table of marks. Relays of 229672a9 do not set it.
const productionKey = "switchyard: this outbox feeds a production server"

func (db *DB) markProduction(ctx context.Context) error {
	_, err := db.pool.Exec(ctx, "SELECT switchyard_outbox.first_time($1)", productionKey)
	return err
}

// watchRounds fails with inUse if a relay does a round within half a second. That finds it whatever its connections are called.
var watchRounds = fmt.Sprintf(`DO $$ BEGIN WHILE clock_timestamp() < statement_timestamp() + '500ms' LOOP
	IF EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
		WHERE locktype = 'advisory' AND (classid, objid, datname) = (%d, %d, current_database())) THEN RAISE SQLSTATE '%s'; END IF;
	END LOOP; END $$`, lockSpace, mainLock, inUse)

// seemsUsed reports whether an outbox without an owner has such signs.
func (c *checker) seemsUsed(ctx context.Context) (used bool, err error) {
	pool := c.DB.pool
	err = pool.QueryRow(ctx, "SELECT EXISTS (SELECT FROM switchyard_outbox.marks WHERE key = $1)", productionKey).Scan(&used)
	if sqlState(err) == forbidden {
		err = nil
	}
	// A separate relay cannot tell the others of its own server from foreign ones.
	if used || err != nil || !c.StopsWithServer {
		return used, err
	}
	err = pool.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = $1
		AND application_name <> current_setting('application_name'))`, string(ForRelay)).Scan(&used)
	// Once it relays, it would see its own rounds.
	if used || err != nil || c.version >= ownerVersion || c.target != (Target{}) {
		return used, err
	}
	_, err = pool.Exec(ctx, watchRounds)
	if sqlState(err) == inUse {
		return true, nil
	}
	return false, err
}
