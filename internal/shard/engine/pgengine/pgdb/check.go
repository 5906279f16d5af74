package pgdb

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// oldestServer is the first major version of PostgreSQL that has all that the statements use.
const oldestServer = 13

// Report is the result of Check.
type Report struct {
	Store
	Settings
	// OtherStores are the other schemas of the database that Switchyard uses.
	OtherStores []string `json:"other_stores,omitempty"`
	// Warnings are about settings that work, at a risk.
	Warnings []string `json:"warnings"`
}

// Settings are those of the server that decide what a commit is worth.
type Settings struct {
	ServerVersion     int    `json:"server_version"`
	Fsync             bool   `json:"fsync"`
	FullPageWrites    bool   `json:"full_page_writes"`
	SynchronousCommit string `json:"synchronous_commit"`
	// StandbyNames is synchronous_standby_names. Standbys counts all that are connected, synchronous or not.
	StandbyNames string `json:"synchronous_standby_names"`
	Standbys     int    `json:"standbys"`
}

// Check returns an error if a node could not use the schema, or could not create it. It changes nothing.
func (db *DB) Check(ctx context.Context) (r Report, err error) {
	if r.Settings, err = db.Settings(ctx); err != nil {
		return r, err
	}
	var mayCreate bool
	var notOwned []string
	err = db.bulk.QueryRow(ctx, `
		SELECT
			coalesce((SELECT has_schema_privilege(oid, 'CREATE') AND has_schema_privilege(oid, 'USAGE') FROM pg_namespace WHERE nspname = $1),
				has_database_privilege(current_database(), 'CREATE')),
			ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = $1 AND tablename = ANY($2) AND NOT pg_has_role(tableowner, 'USAGE') ORDER BY 1)`,
		db.config.Schema, tables).Scan(&mayCreate, &notOwned)
	if err != nil {
		return r, err
	}
	if len(notOwned) > 0 {
		return r, fmt.Errorf("the role lacks a right: it must own the tables in order to vacuum them, and does not own %s; see docs/postgres.md#rights", strings.Join(notOwned, ", "))
	}
	if r.Store, err = db.Store(ctx); err != nil {
		return r, err
	}
	if r.Version < Version && !mayCreate {
		return r, errors.New("the role lacks a right: it needs CREATE on the database, or an existing schema that it owns; see docs/postgres.md#rights")
	}
	if r.Warnings, err = r.judge(db.config.AllowUnsafe); err != nil {
		return r, err
	}
	if r.OtherStores, err = db.otherStores(ctx); r.Lineage == "" && len(r.OtherStores) > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("schema %s has no tasks yet, and does not see those of the other stores in this database: %.300s; see postgres.schema",
			db.config.Schema, strings.Join(r.OtherStores, ", ")))
	}
	return r, err
}

// Settings reads them.
func (db *DB) Settings(ctx context.Context) (s Settings, err error) {
	err = db.bulk.QueryRow(ctx, `
		SELECT current_setting('server_version_num')::int / 10000, current_setting('fsync')::bool, current_setting('full_page_writes')::bool,
			current_setting('synchronous_commit'), current_setting('synchronous_standby_names'),
			(SELECT count(*) FROM pg_stat_replication WHERE application_name <> 'pg_basebackup')`).
		Scan(&s.ServerVersion, &s.Fsync, &s.FullPageWrites, &s.SynchronousCommit, &s.StandbyNames, &s.Standbys)
	return s, err
}

var errUnsafe = errors.New("accept the risk with postgres.allow_unsafe")

const (
	warnPages        = "full_page_writes is off, which is safe only on storage that never writes a part of a page"
	warnLocal        = "synchronous_commit is local, so commits do not wait for the standby, and a failover can lose acknowledged tasks"
	warnAsynchronous = "no standby is synchronous, so a failover can lose acknowledged tasks; set synchronous_standby_names"
	warnFsync        = "fsync is off, so a power failure can destroy the database; turn it on"
	turnOnCommit     = "; run: ALTER ROLE CURRENT_USER SET synchronous_commit = on"
)

func (s Settings) judge(allowUnsafe bool) (warnings []string, err error) {
	if s.ServerVersion < oldestServer {
		return nil, fmt.Errorf("the server is PostgreSQL %d; Switchyard needs %d or newer", s.ServerVersion, oldestServer)
	}
	warnings = []string{}
	if !s.Fsync {
		warnings = append(warnings, warnFsync)
	}
	if s.SynchronousCommit == "off" {
		warnings = append(warnings, "synchronous_commit is off, so a crash of PostgreSQL loses acknowledged commits"+turnOnCommit)
	}
	if len(warnings) > 0 && !allowUnsafe {
		return nil, fmt.Errorf("%s; or %w", strings.Join(warnings, "; "), errUnsafe)
	}
	if !s.FullPageWrites {
		warnings = append(warnings, warnPages)
	}
	switch {
	case s.StandbyNames != "" && s.SynchronousCommit == "local":
		warnings = append(warnings, warnLocal)
	case s.StandbyNames != "" && s.Standbys == 0:
		warnings = append(warnings, "synchronous_standby_names is set and no standby is connected, so commits wait until one is")
	case s.StandbyNames == "" && s.Standbys > 0:
		warnings = append(warnings, warnAsynchronous)
	}
	return warnings, nil
}

// Safeguards are the optional protections that a node has seen in force. An operator may do without them from the start, but
// should hear if one is lost.
type Safeguards struct{ fullPages, standby bool }

// Weakened takes the present settings, and returns what has made them unsafe, or "".
func (g *Safeguards) Weakened(s Settings) string {
	synchronous := s.StandbyNames != "" && s.SynchronousCommit != "local"
	g.fullPages = g.fullPages || s.FullPageWrites
	g.standby = g.standby || synchronous
	switch {
	case !s.Fsync:
		return warnFsync
	case g.fullPages && !s.FullPageWrites:
		return warnPages
	case g.standby && !synchronous && s.StandbyNames != "":
		return warnLocal
	case g.standby && !synchronous && s.Standbys > 0:
		return warnAsynchronous
	case s.SynchronousCommit == "off":
		return "synchronous_commit is off; running nodes override that, but none will start" + turnOnCommit
	}
	return ""
}
