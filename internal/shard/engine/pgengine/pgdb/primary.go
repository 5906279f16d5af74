package pgdb

import (
	"context"
	"errors"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
)

var (
	errReadOnly = errors.New("the server is a read-only standby, or is set to read-only; give the address of the primary")
	errReplaced = errors.New("the server is from before the last failover; stop it if it is the former primary, or restart this node if you have gone back to it")
)

// primary is the newest one that has been seen. A promotion keeps the system, and begins a later timeline.
type primary struct {
	mu               sync.Mutex
	system, timeline string
}

// see reports whether a server has replaced the known primary, or has itself been replaced.
func (p *primary) see(system, timeline string) (newer, replaced bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if system == p.system && timeline <= p.timeline {
		return false, timeline < p.timeline
	}
	newer = p.system != ""
	p.system, p.timeline = system, timeline
	return newer, false
}

// admit checks each new connection. If the URL has several hosts, an error leads to the next one. So all connections go to one
// server, even if a former primary is started again and takes writes.
func (db *DB) admit(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, "SHOW transaction_read_only").ReadAll()
	if err != nil {
		return err
	}
	if string(results[0].Rows[0][0]) == "on" {
		return errReadOnly
	}
	results, err = conn.Exec(ctx, "SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system()").ReadAll()
	if errors.As(err, new(*pgconn.PgError)) {
		return nil // A service may withhold these functions.
	}
	if err != nil {
		return err
	}
	row := results[0].Rows[0]
	switch newer, replaced := db.primary.see(string(row[0]), string(row[1])); {
	case replaced:
		return errReplaced
	case newer:
		db.Reconnect()
	}
	return nil
}
