package pgdb

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// closeTime is how long a connection may take to cancel its statement and say goodbye. pgx would keep its place in the pool
	// for 15 s.
	closeTime = 500 * time.Millisecond
	// probeRest is how many times as long as its probe has taken a primary is left alone.
	probeRest = 20
	// hangUp is the key of the function that closes a connection's sockets.
	hangUp = "hang up"
)

// Reconnect breaks all connections, also those in use.
func (db *DB) Reconnect() {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.reconnectLocked()
}

func (db *DB) reconnectLocked() {
	db.endEra()
	db.era, db.endEra = context.WithCancel(context.Background())
	db.urgent.Reset()
	db.bulk.Reset()
}

// rereadLocked takes over the present URL. A file that is just being replaced must not stop the node, so the last valid URL stays.
func (db *DB) rereadLocked() {
	p, err := db.config.reread()
	db.urlErr = err
	if err != nil {
		return
	}
	db.conn = p.ConnConfig
	// A node must never be connected to two databases.
	if name := db.config.name(&db.conn.Config); name != db.name {
		db.name = name
		db.hosts = newHosts(hostsOf(&db.conn.Config))
		db.reconnectLocked()
	}
}

// configLocked returns the configuration of a connection to one host, which checks the server that answers.
func (db *DB) configLocked(at *host) *pgx.ConnConfig {
	c := db.conn.Copy()
	among := db.hosts
	keepHost(&c.Config, at.address)
	c.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		found, err := identify(ctx, conn)
		if err != nil {
			return err
		}
		return db.see(among, at, found, nil)
	}
	return c
}

// see records the outcome of a connection, and returns why the host cannot be used.
func (db *DB) see(among *hosts, at *host, found server, err error) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if among.see(at, found, err) && among == db.hosts {
		db.reconnectLocked()
	}
	return at.err
}

// beforeConnect leads a connection of the pools to the chosen host.
func (db *DB) beforeConnect(_ context.Context, c *pgx.ConnConfig) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.rereadLocked()
	*c = *db.configLocked(db.hosts.chosen)
	own, end := context.WithCancel(context.Background())
	c.DialFunc = dialUntil(own, dialUntil(db.era, c.DialFunc))
	c.AfterConnect = func(_ context.Context, conn *pgconn.PgConn) error {
		conn.CustomData()[hangUp] = end
		return nil
	}
	return nil
}

func beforeClose(conn *pgx.Conn) {
	if end, ok := conn.PgConn().CustomData()[hangUp].(context.CancelFunc); ok {
		time.AfterFunc(closeTime, end)
	}
}

// dialUntil returns a function that dials sockets which last no longer than life.
func dialUntil(life context.Context, dial pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(life, cancel)()
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return socket{conn, context.AfterFunc(life, func() { _ = conn.Close() })}, nil
	}
}

type socket struct {
	net.Conn
	forget func() bool
}

func (s socket) Close() error {
	s.forget()
	return s.Conn.Close()
}

// Probe opens a fresh connection to each host that has none under way, and moves all connections if it finds a new primary. It
// does not wait, so a host that hangs holds up no other.
func (db *DB) Probe(ctx context.Context) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.rereadLocked()
	among := db.hosts
	for _, at := range among.all {
		began := time.Now()
		if at.probing || began.Before(at.rests) {
			continue
		}
		at.probing = true
		c := db.configLocked(at)
		db.probes.Go(func() {
			if conn, err := pgconn.ConnectConfig(ctx, &c.Config); err == nil {
				_ = conn.Close(ctx)
			} else {
				_ = db.see(among, at, server{}, err)
			}
			db.mu.Lock()
			defer db.mu.Unlock()
			// Commits also stall on a primary that is overloaded, and probes must not add to that.
			at.probing = false
			if at.writable {
				at.rests = time.Now().Add(probeRest * time.Since(began))
			}
		})
	}
}

// URLChanged reports whether Config.URLFile says something else than at the last call.
func (db *DB) URLChanged() bool {
	if db.config.URLFile == "" {
		return false
	}
	text, _ := os.ReadFile(db.config.URLFile) // The next probe reports the error.
	db.mu.Lock()
	defer db.mu.Unlock()
	// A probe that is under way has the former URL, so the change counts only after it.
	if bytes.Equal(text, db.urlText) || db.hosts.chosen.probing {
		return false
	}
	db.urlText = text
	db.hosts.chosen.rests = time.Time{}
	return true
}

// ConnectError returns why the last probe could not open a new connection, or nil. Those that are open may still work.
func (db *DB) ConnectError() error {
	db.mu.Lock()
	err := cmp.Or(db.urlErr, db.hosts.chosen.err)
	db.mu.Unlock()
	return db.Explain(err)
}
