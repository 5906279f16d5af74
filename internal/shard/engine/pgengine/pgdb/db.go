package pgdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	connectTimeout = 3 * time.Second
	// A node has this many connections at most. Commits and the watch over them have their own, so that bulk work cannot
	// hold them up.
	urgentConns, bulkConns = 2, 5
	// maxSchemaName is PostgreSQL's limit. It would cut a longer name short.
	maxSchemaName = 63
)

// Config says where a replica set is kept.
type Config struct {
	// URL is a connection string as libpq takes it. It may contain a password.
	URL    string
	Schema string
	// AllowUnsafe accepts a server that does not make commits durable.
	AllowUnsafe bool
}

// DefaultSchema returns the schema of a replica set, or of a single node if replicaSet is empty.
func DefaultSchema(replicaSet string) string {
	return strings.TrimSuffix("switchyard_"+replicaSet, "_")
}

// Validate returns what is wrong with c, without connecting.
func (c Config) Validate() error {
	_, err := c.parse()
	return err
}

// String names the schema, the database and its hosts, without the password.
func (c Config) String() string {
	p, err := c.parse()
	if err != nil {
		return "PostgreSQL"
	}
	conn := p.ConnConfig
	hosts := []string{net.JoinHostPort(conn.Host, strconv.Itoa(int(conn.Port)))}
	for _, f := range conn.Fallbacks {
		hosts = append(hosts, net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port))))
	}
	return fmt.Sprintf("schema %s of PostgreSQL database %s at %s", c.Schema, cmp.Or(conn.Database, conn.User), strings.Join(slices.Compact(hosts), ","))
}

func (c Config) parse() (*pgxpool.Config, error) {
	if strings.ContainsAny(c.Schema, ":=") {
		return nil, errors.New("the PostgreSQL schema must be a name, not a URL")
	}
	if c.Schema == "" || len(c.Schema) > maxSchemaName || strings.HasPrefix(c.Schema, "pg_") || strings.ContainsFunc(c.Schema, func(r rune) bool { return r < ' ' }) {
		return nil, fmt.Errorf("the PostgreSQL schema %q must have 1 to %d bytes, no control characters, and must not begin with pg_", c.Schema, maxSchemaName)
	}
	p, err := pgxpool.ParseConfig(c.URL)
	// The parser quotes the text, and cannot find the password in one that it does not understand. A wrong separator
	// can also move the password into a name that errors would show.
	if err != nil || c.URL == "" || strings.ContainsAny(p.ConnConfig.Host+p.ConnConfig.Database, "@&;=") || strings.ContainsAny(p.ConnConfig.User, ":&;=") {
		why := ""
		if file := new(os.PathError); errors.As(err, &file) {
			why = " (" + file.Error() + ")"
		}
		return nil, fmt.Errorf("the PostgreSQL URL is not valid%s; it should look like postgres://user:password@host:5432/database?sslmode=require, "+
			"with special characters in the password percent-encoded", why)
	}
	conn := p.ConnConfig
	conn.ConnectTimeout = cmp.Or(conn.ConnectTimeout, connectTimeout)
	conn.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	conn.RuntimeParams["application_name"] = cmp.Or(conn.RuntimeParams["application_name"], "switchyard")
	conn.OnNotice = noteCancelledWait
	p.MinConns, p.MinIdleConns, p.MaxConnIdleTime = 0, 0, time.Minute
	return p, nil
}

// DB is a schema in a database. Its methods may be called from any goroutine.
type DB struct {
	config       Config
	name         string
	urgent, bulk *pgxpool.Pool
	statements   sync.Map
	primary      primary
}

// Connect connects to the database, and changes nothing.
func Connect(ctx context.Context, c Config) (_ *DB, err error) {
	p, err := c.parse()
	if err != nil {
		return nil, err
	}
	db := &DB{config: c, name: c.String()}
	p.ConnConfig.ValidateConnect = db.admit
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
	if err := db.urgent.Ping(ctx); err != nil {
		db.Close()
		return nil, db.Explain(err)
	}
	return db, nil
}

func (db *DB) String() string { return db.name }

// Close closes the connections, once they are no longer used.
func (db *DB) Close() {
	db.urgent.Close()
	db.bulk.Close()
}

// sql returns a statement with the schema in the place of each "@.".
func (db *DB) sql(statement string) string {
	s, ok := db.statements.Load(statement)
	if !ok {
		s = strings.ReplaceAll(statement, "@.", pgx.Identifier{db.config.Schema}.Sanitize()+".")
		db.statements.Store(statement, s)
	}
	return s.(string)
}
