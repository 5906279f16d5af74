package pgdb

import (
	"context"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A node has this many connections at most, besides its probes. Commits and the watch over them have their own, so that bulk
// work cannot hold them up.
const urgentConns, bulkConns = 2, 5

// DB is a schema in a database. Its methods may be called from any goroutine.
type DB struct {
	config       Config
	urgent, bulk *pgxpool.Pool
	statements   sync.Map
	probes       sync.WaitGroup

	mu sync.Mutex
	// conn and name follow the last valid URL. urlErr says why the present one is not.
	conn    *pgx.ConnConfig
	name    string
	urlErr  error
	urlText []byte // see URLChanged
	hosts   *hosts
	// All sockets of the pools are closed when their era ends.
	era    context.Context
	endEra context.CancelFunc
}

// Connect connects to the database, and changes nothing.
func Connect(ctx context.Context, c Config) (_ *DB, err error) {
	p, err := c.parse()
	if err != nil {
		return nil, err
	}
	db := &DB{config: c, conn: p.ConnConfig, name: c.String(), hosts: newHosts(hostsOf(&p.ConnConfig.Config))}
	db.era, db.endEra = context.WithCancel(context.Background())
	p.BeforeConnect = db.beforeConnect
	p.BeforeClose = beforeClose
	urgent := p.Copy()
	urgent.MaxConns, p.MaxConns = urgentConns, bulkConns
	// The pools outlive ctx.
	if db.urgent, err = pgxpool.NewWithConfig(context.WithoutCancel(ctx), urgent); err != nil {
		return nil, err
	}
	if db.bulk, err = pgxpool.NewWithConfig(context.WithoutCancel(ctx), p); err != nil {
		db.urgent.Close()
		return nil, err
	}
	// The first host that takes writes may be a former primary.
	if len(db.hosts.all) > 1 {
		db.Probe(ctx)
		db.probes.Wait()
	}
	if err := db.urgent.Ping(ctx); err != nil {
		db.Close()
		return nil, db.Explain(err)
	}
	return db, nil
}

func (db *DB) String() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.name
}

// Close closes the connections, once they are no longer used.
func (db *DB) Close() {
	db.probes.Wait()
	db.urgent.Close()
	db.bulk.Close()
}

// sql returns a statement with the schema in the place of each "@.", and the lowest synchronous_commit for "@least".
func (db *DB) sql(statement string) string {
	s, ok := db.statements.Load(statement)
	if !ok {
		least := "on"
		if db.config.AllowUnsafe {
			least = "off"
		}
		s = strings.NewReplacer("@.", pgx.Identifier{db.config.Schema}.Sanitize()+".", "@least", least).Replace(statement)
		db.statements.Store(statement, s)
	}
	return s.(string)
}
