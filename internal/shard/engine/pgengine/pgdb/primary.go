package pgdb

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

var (
	errReadOnly = errors.New("the server is a read-only standby, or is set to read-only")
	errReplaced = errors.New("the server is from before the last failover; stop it if it is the former primary, or restart this node if you have gone back to it")
)

// server identifies a primary. A promotion keeps the system, and begins a later timeline. It is zero if the server does not
// tell.
type server struct{ system, timeline string }

// host is one of those in the URL.
type host struct {
	address string
	// It is not probed while probing is set, or before rests.
	probing bool
	rests   time.Time
	// err is the outcome of the last probe, and server what that has found.
	err    error
	server server
	// writable is set if it has found a server that takes writes.
	writable bool
}

// hosts decides which host all connections go to. It does no I/O.
type hosts struct {
	all    []*host
	chosen *host
	// newest is the server that was last used.
	newest server
}

func newHosts(addresses []string) *hosts {
	h := new(hosts)
	for _, a := range addresses {
		h.all = append(h.all, &host{address: a})
	}
	h.chosen = h.all[0]
	return h
}

func (s server) replacedBy(other server) bool {
	return s.system == other.system && s.timeline < other.timeline
}

// see takes the outcome of a connection to a host, and reports whether the connections so far lead to the wrong server. The
// chosen host stays until it fails or another has a later timeline.
func (h *hosts) see(at *host, found server, err error) (moved bool) {
	if err == nil && found.replacedBy(h.newest) {
		err = errReplaced
	}
	at.err = err
	at.server = found
	at.writable = err == nil
	best := h.chosen
	for _, other := range h.all {
		if other.writable && !other.server.replacedBy(h.newest) && (best.err != nil || cmp.Or(best.server, h.newest).replacedBy(other.server)) {
			best = other
		}
	}
	if !best.writable {
		return false
	}
	moved = best != h.chosen || (h.newest != server{} && best.server != h.newest)
	h.chosen = best
	h.newest = best.server
	return moved
}

// identify asks a new connection for its server, which must take writes.
func identify(ctx context.Context, conn *pgconn.PgConn) (server, error) {
	results, err := conn.Exec(ctx, "SHOW transaction_read_only").ReadAll()
	if err != nil {
		return server{}, err
	}
	if string(results[0].Rows[0][0]) == "on" {
		return server{}, errReadOnly
	}
	results, err = conn.Exec(ctx, "SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system()").ReadAll()
	if errors.As(err, new(*pgconn.PgError)) && !conn.IsClosed() {
		return server{}, nil // A service may withhold these functions.
	}
	if err != nil {
		return server{}, err
	}
	row := results[0].Rows[0]
	return server{string(row[0]), string(row[1])}, nil
}
