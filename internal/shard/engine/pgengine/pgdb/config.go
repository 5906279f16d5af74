package pgdb

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

const (
	connectTimeout = 3 * time.Second
	// maxSchemaName is PostgreSQL's limit. It would cut a longer name short.
	maxSchemaName = 63
)

// Config says where a replica set is kept.
type Config struct {
	// URL is a connection string as libpq takes it. It may contain a password.
	URL string
	// URLFile, if it is set, is where URL was read. It is read again for each new connection.
	URLFile string
	Schema  string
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
	return c.name(&p.ConnConfig.Config)
}

func (c Config) name(conn *pgconn.Config) string {
	return fmt.Sprintf("schema %s of PostgreSQL database %s at %s", c.Schema, cmp.Or(conn.Database, conn.User), strings.Join(hostsOf(conn), ","))
}

// attemptsOf returns the ways to connect. A host can have two, with and without TLS.
func attemptsOf(conn *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: conn.Host, Port: conn.Port, TLSConfig: conn.TLSConfig}}, conn.Fallbacks...)
}

func addressOf(f *pgconn.FallbackConfig) string {
	return net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port)))
}

func hostsOf(conn *pgconn.Config) (hosts []string) {
	for _, f := range attemptsOf(conn) {
		if !slices.Contains(hosts, addressOf(f)) {
			hosts = append(hosts, addressOf(f))
		}
	}
	return hosts
}

// keepHost drops all hosts but one of those that conn has.
func keepHost(conn *pgconn.Config, address string) {
	left := slices.DeleteFunc(attemptsOf(conn), func(f *pgconn.FallbackConfig) bool { return addressOf(f) != address })
	conn.Host = left[0].Host
	conn.Port = left[0].Port
	conn.TLSConfig = left[0].TLSConfig
	conn.Fallbacks = left[1:]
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
	p.MinConns = 0
	p.MinIdleConns = 0
	p.MaxConnIdleTime = time.Minute
	return p, nil
}

// reread is parse with what URLFile says now. Parsing reads the files that the URL names, such as certificates.
func (c Config) reread() (*pgxpool.Config, error) {
	if c.URLFile != "" {
		text, err := textfile.Read(c.URLFile)
		if err != nil {
			return nil, fmt.Errorf("postgres.url_file: %w", err)
		}
		c.URL = strings.TrimSpace(text)
	}
	return c.parse()
}
