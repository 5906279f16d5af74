package server

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// PostgresConfig keeps the store in PostgreSQL. The node then has no data directory. See docs/postgres.md.
type PostgresConfig struct {
	// URL is the connection string, such as "postgres://user:password@host/database".
	URL string `yaml:"url"`
	// Schema is the schema of the replica set. The default is "switchyard", and in a cluster "switchyard_" and the name of the set.
	Schema string `yaml:"schema"`
	// AllowUnsafe accepts a server that does not make commits durable.
	AllowUnsafe bool `yaml:"allow_unsafe"`
}

// onPostgres reports whether the node's store is in PostgreSQL.
func (c Config) onPostgres() bool { return c.Postgres.URL != "" && c.has(RoleStorage) }

// database returns where the node's store is, or the zero value if it is not in PostgreSQL.
func (c Config) database() pgdb.Config {
	if !c.onPostgres() {
		return pgdb.Config{}
	}
	p, set := c.Postgres, ""
	if c.clustered() {
		set = c.Cluster.ReplicaSet
	}
	return pgdb.Config{URL: p.URL, Schema: cmp.Or(p.Schema, pgdb.DefaultSchema(set)), AllowUnsafe: p.AllowUnsafe}
}

func (c Config) validatePostgres() error {
	if !c.onPostgres() {
		return nil
	}
	if c.Memory {
		return errors.New("postgres: the data cannot be both in memory and in PostgreSQL; remove memory or postgres.url")
	}
	if err := c.database().Validate(); err != nil {
		return fmt.Errorf("postgres: %w", err)
	}
	return nil
}
