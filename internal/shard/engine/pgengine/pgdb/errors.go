package pgdb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgreSQL's error codes.
const (
	uniqueViolation       = "23505"
	readOnlyTransaction   = "25006"
	invalidAuthorization  = "28000"
	invalidPassword       = "28P01"
	invalidDatabase       = "3D000"
	invalidSchema         = "3F000"
	insufficientPrivilege = "42501"
	undefinedColumn       = "42703"
	duplicateObject       = "42710"
	undefinedTable        = "42P01"
	duplicateSchema       = "42P06"
	duplicateTable        = "42P07"
	diskFull              = "53100"
)

// ErrFenced is the error of a write that was not made, because the journal does not end as the writer believes.
var ErrFenced = errors.New("another node has taken over, or PostgreSQL has lost commits")

// ErrMissing is the error for data that should be there and is not.
var ErrMissing = errors.New("stored data is missing")

func hasCode(err error, codes ...string) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

// IsDropped reports whether err says that the tables do not exist.
func IsDropped(err error) bool { return hasCode(err, undefinedTable, invalidSchema) }

// Explain returns an error on one line that says where err happened, and what helps.
func (db *DB) Explain(err error) error {
	if err == nil {
		return nil
	}
	cause, advice := err, ""
	if e := new(pgconn.PgError); errors.As(err, &e) {
		cause = e
	}
	switch connect := new(pgconn.ConnectError); {
	case errors.Is(err, errReadOnly), hasCode(err, readOnlyTransaction):
		cause = errReadOnly
	case hasCode(err, invalidPassword, invalidAuthorization):
		advice = "; check the user and the password in the URL, and the server's pg_hba.conf"
	case hasCode(err, invalidDatabase):
		advice = "; create the database, or correct its name in the URL"
	case hasCode(err, insufficientPrivilege):
		advice = "; the role lacks a right: it needs CONNECT and CREATE on the database, or an existing schema that it owns; see docs/postgres.md#rights"
	case hasCode(err, diskFull):
		advice = "; give PostgreSQL more disk space"
	case errors.Is(err, errReplaced):
		cause = errReplaced
	case errors.As(err, &connect):
		advice = "; check the URL, and that PostgreSQL is running"
	case errors.Is(err, context.DeadlineExceeded):
		advice = "; check its disk, its locks and its synchronous standby"
	}
	// An attempt to connect has a line for each host, with and without TLS.
	lines := strings.Split(strings.ReplaceAll(cause.Error(), "\t", ""), "\n")
	return &explained{fmt.Sprintf("%s: %s%s", db, strings.Join(slices.Compact(lines), " "), advice), err}
}

type explained struct {
	text  string
	cause error
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.cause }
