package server

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// PostgresConfig keeps the store in PostgreSQL. The node then has no data directory. See docs/postgres.md.
type PostgresConfig struct {
	// URL is the connection string, such as "postgres://user:password@host/database".
	URL string `yaml:"url"`
	// URLFile is a file that contains it instead. It is read for each new connection.
	URLFile string `yaml:"url_file"`
	// Schema is the schema of the replica set. The default is "switchyard", and in a cluster "switchyard_" and the name of the set.
	Schema string `yaml:"schema"`
	// AllowUnsafe accepts a server that does not make commits durable.
	AllowUnsafe bool `yaml:"allow_unsafe"`
	// MustExist forbids the node to create its tables, so that a missing store is not taken for a new one.
	MustExist bool `yaml:"must_exist"`
	// Wait makes a starting node wait, not ready, until it can use its database. [New] returns only then.
	Wait bool `yaml:"wait"`
	// Standby implies Wait, and makes a single server also wait while another one is using the schema.
	Standby bool `yaml:"standby"`
}

func (p PostgresConfig) given() bool { return p.URL != "" || p.URLFile != "" }

// LoadPostgres returns the settings of a node's database, with URL and Schema filled in, or the zero value if it has none.
// Its arguments are those of [LoadConfig], but the configuration may be incomplete.
func LoadPostgres(path string, environ []string) (PostgresConfig, error) {
	c, err := readConfig(path, environ)
	if err != nil {
		return PostgresConfig{}, err
	}
	c.Roles, c.Memory = []string{RoleStorage}, false
	if err := cmp.Or(c.expandPaths(), c.validatePostgres()); err != nil {
		return PostgresConfig{}, err
	}
	d, err := c.database()
	return PostgresConfig{URL: d.URL, Schema: d.Schema, AllowUnsafe: d.AllowUnsafe}, err
}

// onPostgres reports whether the node's store is in PostgreSQL.
func (c Config) onPostgres() bool { return c.Postgres.given() && c.has(RoleStorage) }

// database returns where the node's store is, or the zero value if it is not in PostgreSQL.
func (c Config) database() (d pgdb.Config, err error) {
	if !c.onPostgres() {
		return d, nil
	}
	p, set := c.Postgres, ""
	if c.clustered() {
		set = c.Cluster.ReplicaSet
	}
	if p.URLFile != "" {
		if p.URL, err = readSecret(p.URLFile); err != nil {
			return d, fmt.Errorf("postgres.url_file: %w", err)
		}
	}
	d = pgdb.Config{URL: p.URL, URLFile: p.URLFile, Schema: cmp.Or(p.Schema, pgdb.DefaultSchema(set)), AllowUnsafe: p.AllowUnsafe}
	if err := d.Validate(); err != nil {
		return pgdb.Config{}, fmt.Errorf("postgres: %w", err)
	}
	return d, nil
}

// DatabaseName names the node's schema, database and host, without the password. It is empty if the store is not in
// PostgreSQL.
func (c Config) DatabaseName() string {
	if !c.onPostgres() {
		return ""
	}
	d, _ := c.database() // The name of one that is not valid says only that it is PostgreSQL.
	return d.String()
}

func (c Config) validatePostgres() (err error) {
	switch p := c.Postgres; {
	case !c.onPostgres():
	case c.Memory:
		err = errors.New("postgres: the data cannot be both in memory and in PostgreSQL; remove memory or the URL")
	case p.URL != "" && p.URLFile != "":
		err = errors.New("postgres: set either url or url_file; if the file has only one, unset SWITCHYARD_POSTGRES_URL or SWITCHYARD_POSTGRES_URL_FILE")
	case strings.Contains(p.URLFile, "://"):
		err = errors.New("postgres.url_file: must be the path of a file; a URL belongs in postgres.url")
	case p.URL != "":
		_, err = c.database()
	}
	return err
}

// unusedStore returns an error if a node on PostgreSQL has a store in its data directory, whose tasks would seem lost.
func (c Config) unusedStore() error {
	if !c.onPostgres() || c.DataDir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "meta.json")); err != nil {
		return nil
	}
	return fmt.Errorf("data_dir: %s has a store, whose tasks a node on PostgreSQL does not see; to take them along, see "+
		"docs/postgres.md#moving-in-and-out; to go on without them, move the directory away", c.DataDir)
}

// refuseUnusedStore lets the default directory pass with a warning, because any trial leaves one behind.
func (c Config) refuseUnusedStore() error {
	if c.DataDir == DefaultConfig().DataDir {
		return nil
	}
	return c.unusedStore()
}

func (c Config) postgresWarnings() (warnings []string) {
	if err := c.unusedStore(); err != nil && c.refuseUnusedStore() == nil {
		warnings = append(warnings, err.Error())
	}
	if c.onPostgres() && c.Durability == DurabilityInterval {
		warnings = append(warnings, "durability: interval has no effect on PostgreSQL, where every write is committed before it is acknowledged")
	}
	if !c.Postgres.given() && c.Postgres != (PostgresConfig{}) {
		warnings = append(warnings, "postgres.url: not set, so the node does not use PostgreSQL and ignores its other settings")
	}
	return warnings
}
