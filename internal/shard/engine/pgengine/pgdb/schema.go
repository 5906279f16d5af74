package pgdb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// migrations lead from an empty schema to the newest version, which is their number. One that has been released is never
// changed. Each runs in one transaction with the note that it has run.
var migrations = [...]string{`
CREATE TABLE @.store (
	one          boolean PRIMARY KEY DEFAULT true CHECK (one),
	version      integer NOT NULL,
	cluster      text    NOT NULL DEFAULT '',
	replica_set  text    NOT NULL DEFAULT '',
	bucket_count bigint  NOT NULL DEFAULT 0,
	lineage      text    NOT NULL DEFAULT '',
	stopped      text    NOT NULL DEFAULT ''
);
CREATE TABLE @.journal (
	seq       bigint PRIMARY KEY,
	term      bigint NOT NULL,
	writer    bigint NOT NULL,
	commands  bigint NOT NULL,
	confirmed bigint NOT NULL,
	successor text,
	body      bytea
);
ALTER TABLE @.journal ALTER body SET STORAGE EXTERNAL, SET (toast_tuple_target = 8160);
CREATE TABLE @.terms (
	term   bigint PRIMARY KEY,
	seq    bigint NOT NULL,
	writer bigint NOT NULL,
	member text   NOT NULL,
	began  timestamptz NOT NULL DEFAULT now()
);
CREATE TABLE @.chunks (
	file bigint,
	n    integer,
	data bytea NOT NULL,
	PRIMARY KEY (file, n)
);
ALTER TABLE @.chunks ALTER data SET STORAGE PLAIN;
CREATE TABLE @.checkpoint (
	one      boolean PRIMARY KEY DEFAULT true CHECK (one),
	id       bigint NOT NULL,
	from_seq bigint NOT NULL,
	body     bytea
);
ALTER TABLE @.checkpoint ALTER body SET STORAGE EXTERNAL;
CREATE TABLE @.summary (
	one      boolean PRIMARY KEY DEFAULT true CHECK (one),
	commands bigint NOT NULL,
	body     bytea
);
ALTER TABLE @.summary ALTER body SET STORAGE EXTERNAL;
CREATE TABLE @.members (
	identity text PRIMARY KEY,
	name     text NOT NULL,
	address  text NOT NULL,
	reach    integer NOT NULL,
	seen     timestamptz NOT NULL
);
INSERT INTO @.store (version) VALUES (0);
INSERT INTO @.journal VALUES (0, 0, 0, 0, 0, '');
INSERT INTO @.terms VALUES (0, 0, 0, '');
INSERT INTO @.checkpoint VALUES (true, 0, 0);
INSERT INTO @.summary VALUES (true, 0);
`}

// Version is the version of the schema that this program uses.
const Version = len(migrations)

// tables are those of the newest version.
var tables = []string{"store", "journal", "terms", "chunks", "checkpoint", "summary", "members"}

// Store is what a schema says about itself. It is zero for one that has no tables.
type Store struct {
	Version int `json:"version"`
	// ReplicaSet is empty until a node has used the schema, and Cluster is empty for a single node.
	Cluster     string `json:"cluster,omitempty"`
	ReplicaSet  string `json:"replica_set,omitempty"`
	BucketCount uint32 `json:"bucket_count,omitempty"`
	// Lineage is the ID of the group, empty until it is bootstrapped.
	Lineage string `json:"-"`
	// Stopped says which commits were lost, until an operator accepts that.
	Stopped string `json:"stopped,omitempty"`
}

// CheckVersion returns an error for a version that this program does not know.
func CheckVersion(version int) error {
	if version > Version {
		return fmt.Errorf("it has version %d, which a newer Switchyard has written, and this one supports up to %d; nothing was changed; use the newer program", version, Version)
	}
	return nil
}

var errForeign = fmt.Errorf("%w, but tables that are incomplete or not Switchyard's under names that Switchyard uses; nothing was changed; "+
	"finish the restore, or choose another schema", ErrNoStore)

// Store reads what the schema says about itself, and refuses one that this program cannot use.
func (db *DB) Store(ctx context.Context) (s Store, err error) {
	var found int
	var keyed []string
	err = db.urgent.QueryRow(ctx, `
		SELECT count(*), array_agg(relname::text) FILTER (WHERE EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND indisvalid))
		FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = ANY($2) AND relkind IN ('r', 'p')`,
		db.config.Schema, tables).Scan(&found, &keyed)
	if err != nil || found == 0 {
		return s, err
	}
	// Only this column is sure to exist in later versions.
	if err = db.urgent.QueryRow(ctx, db.sql(`SELECT version FROM @.store WHERE one`)).Scan(&s.Version); err == nil {
		err = CheckVersion(s.Version)
	}
	if err == nil {
		err = db.urgent.QueryRow(ctx, db.sql(`SELECT cluster, replica_set, bucket_count, lineage, stopped FROM @.store`)).
			Scan(&s.Cluster, &s.ReplicaSet, &s.BucketCount, &s.Lineage, &s.Stopped)
	}
	if hasCode(err, undefinedTable, undefinedColumn) || errors.Is(err, pgx.ErrNoRows) {
		err = errForeign
	}
	// The fence depends on the keys. pg_restore adds them last.
	if bare := slices.DeleteFunc(slices.Clone(tables), func(t string) bool { return slices.Contains(keyed, t) }); err == nil && len(bare) > 0 {
		err = fmt.Errorf("%w that is complete: these tables or their primary keys are missing: %s; finish the restore", ErrNoStore, strings.Join(bare, ", "))
	}
	return s, err
}

// Migrate creates the schema, or brings it to Version, and returns the version that it had. Any number of nodes may do that at
// the same time.
func (db *DB) Migrate(ctx context.Context) (from int, err error) {
	for attempt := 0; ; attempt++ {
		s, err := db.Store(ctx)
		if err != nil || s.Version == Version {
			return s.Version, err
		}
		err = pgx.BeginFunc(ctx, db.bulk, func(tx pgx.Tx) error { return db.migrate(ctx, tx, s.Version) })
		// Such an error means that another node was faster.
		if attempt == 2 || !hasCode(err, uniqueViolation, duplicateSchema, duplicateTable, duplicateObject) {
			return s.Version, err
		}
	}
}

func (db *DB) migrate(ctx context.Context, tx pgx.Tx, version int) error {
	if version > 0 {
		if err := tx.QueryRow(ctx, db.sql(`SELECT version FROM @.store FOR UPDATE`)).Scan(&version); err != nil || version >= Version {
			return err
		}
	}
	// IF NOT EXISTS would need the right to create schemas even if this one exists.
	var exists bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1)`, db.config.Schema).Scan(&exists); err != nil {
		return err
	}
	script := db.sql(strings.Join(migrations[version:], ""))
	if !exists {
		script = "CREATE SCHEMA " + pgx.Identifier{db.config.Schema}.Sanitize() + ";" + script
	}
	if _, err := tx.Exec(ctx, script); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, db.sql(`UPDATE @.store SET version = $1`), Version)
	return err
}

// Claim records whose schema this is, if that is nobody yet, or a single server that the cluster adopts.
func (db *DB) Claim(ctx context.Context, cluster, replicaSet string, bucketCount uint32) error {
	_, err := db.bulk.Exec(ctx, db.sql(`
		UPDATE @.store SET cluster = $1, replica_set = $2, bucket_count = coalesce(nullif(bucket_count, 0), $3)
		WHERE replica_set = '' OR cluster = '' AND $1 <> '' AND split_part(lineage, '/', 1) = $1`), cluster, replicaSet, bucketCount)
	return err
}

// AdoptedBy returns the ID of the only cluster that may take over this store of a single server, or "" for any other store. So a
// store that has all buckets never joins a cluster that has some too.
func (s Store) AdoptedBy() string {
	if s.Cluster != "" {
		return ""
	}
	return engine.Origin(s.Lineage)
}

// otherStores returns the other schemas of the database that have Switchyard's tables, up to 1000.
func (db *DB) otherStores(ctx context.Context) (schemas []string, err error) {
	err = db.bulk.QueryRow(ctx, `
		SELECT ARRAY(SELECT schemaname::text FROM pg_tables WHERE schemaname <> $1 AND tablename = ANY($2)
			GROUP BY 1 HAVING count(*) = $3 ORDER BY 1 LIMIT 1000)`, db.config.Schema, tables, len(tables)).Scan(&schemas)
	return schemas, err
}

// Bootstrap gives the group its ID and its first master, unless it has them.
func (db *DB) Bootstrap(ctx context.Context, lineage, master string) error {
	_, err := db.bulk.Exec(ctx, db.sql(`
		WITH first AS (UPDATE @.store SET lineage = $1 WHERE lineage = '' RETURNING 1)
		UPDATE @.journal SET successor = $2 WHERE seq = 0 AND EXISTS (SELECT FROM first)`), lineage, master)
	return err
}

// Drop deletes the tables, and the schema unless it has other objects. It reports whether there were any, and refuses while nodes
// are running.
func (db *DB) Drop(ctx context.Context) (bool, error) {
	if s, err := db.Store(ctx); err != nil || s.Version == 0 {
		return false, err
	}
	members, err := db.Members(ctx)
	if err != nil {
		return false, err
	}
	if len(members) > 0 {
		return false, fmt.Errorf("node %s is using it, or was in the last %v; nothing was changed; stop its nodes first", members[0].ID, memberTime)
	}
	if _, err := db.bulk.Exec(ctx, db.sql("DROP TABLE @."+strings.Join(tables, ", @."))); err != nil {
		return false, err
	}
	// This fails if the schema is not empty or is another role's, and then it is meant to stay.
	if db.config.Schema != "public" {
		_, _ = db.bulk.Exec(ctx, "DROP SCHEMA "+pgx.Identifier{db.config.Schema}.Sanitize())
	}
	return true, nil
}
