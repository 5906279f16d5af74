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
	s := &r.Settings
	var mayCreate bool
	var notOwned []string
	err = db.bulk.QueryRow(ctx, `
		SELECT current_setting('server_version_num')::int / 10000, current_setting('fsync')::bool, current_setting('full_page_writes')::bool,
			current_setting('synchronous_commit'), current_setting('synchronous_standby_names'), (SELECT count(*) FROM pg_stat_replication),
			coalesce((SELECT has_schema_privilege(oid, 'CREATE') AND has_schema_privilege(oid, 'USAGE') FROM pg_namespace WHERE nspname = $1),
				has_database_privilege(current_database(), 'CREATE')),
			ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = $1 AND tablename = ANY($2) AND NOT pg_has_role(tableowner, 'USAGE') ORDER BY 1)`,
		db.config.Schema, tables).
		Scan(&s.ServerVersion, &s.Fsync, &s.FullPageWrites, &s.SynchronousCommit, &s.StandbyNames, &s.Standbys, &mayCreate, &notOwned)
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
	r.Warnings, err = s.judge(db.config.AllowUnsafe)
	return r, err
}

func (s Settings) judge(allowUnsafe bool) (warnings []string, err error) {
	if s.ServerVersion < oldestServer {
		return nil, fmt.Errorf("the server is PostgreSQL %d; Switchyard needs %d or newer", s.ServerVersion, oldestServer)
	}
	warnings = []string{}
	if !s.Fsync {
		warnings = append(warnings, "fsync is off, so a power failure can destroy the database; turn it on")
	}
	if s.SynchronousCommit == "off" {
		warnings = append(warnings, "synchronous_commit is off, so a crash of PostgreSQL loses acknowledged tasks; run: ALTER ROLE CURRENT_USER SET synchronous_commit = on")
	}
	if len(warnings) > 0 && !allowUnsafe {
		return nil, fmt.Errorf("%s; or accept the risk with postgres.allow_unsafe", strings.Join(warnings, "; "))
	}
	if !s.FullPageWrites {
		warnings = append(warnings, "full_page_writes is off, which is safe only on storage that never writes a part of a page")
	}
	switch {
	case s.StandbyNames != "" && s.SynchronousCommit == "local":
		warnings = append(warnings, "synchronous_commit is local, so commits do not wait for the standby, and a failover can lose acknowledged tasks")
	case s.StandbyNames != "" && s.Standbys == 0:
		warnings = append(warnings, "synchronous_standby_names is set and no standby is connected, so commits wait until one is")
	case s.StandbyNames == "" && s.Standbys > 0:
		warnings = append(warnings, "no standby is synchronous, so a failover can lose acknowledged tasks; set synchronous_standby_names")
	}
	return warnings, nil
}
