package pgdb

import (
	"context"
	"errors"
	"io"
	"net"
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
	tooManyConnections    = "53300"
)

// ErrFenced is the error of a write that was not made, because the journal does not end as the writer believes.
var ErrFenced = errors.New("another node has taken over, or PostgreSQL has lost commits")

// ErrMissing is the error for data that should be there and is not.
var ErrMissing = errors.New("stored data is missing")

func hasCode(err error, codes ...string) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

// ErrNoStore is the error for a schema whose tables are missing or incomplete.
var ErrNoStore = errors.New("it has no store")

// IsDropped reports whether err says that the tables do not exist.
func IsDropped(err error) bool {
	return hasCode(err, undefinedTable, invalidSchema) || errors.Is(err, ErrNoStore)
}

// MayPass reports whether err is about the state of the server, which can change without the node's settings.
func MayPass(err error) bool {
	return errors.As(err, new(*pgconn.ConnectError)) || errors.As(err, new(*pgconn.PgError)) || errors.As(err, new(net.Error)) ||
		slices.ContainsFunc([]error{ErrNoStore, errUnsafe, io.ErrUnexpectedEOF, pgconn.ErrConnClosed}, func(e error) bool { return errors.Is(err, e) })
}

// Explain returns an error on one line that says where err happened, and what helps.
func (db *DB) Explain(err error) error {
	if _, done := errors.AsType[*explained](err); err == nil || done {
		return err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	text := describe(err) + adviceFor(err)
	if h := db.hosts; len(h.all) > 1 && (errors.As(err, new(*pgconn.ConnectError)) || errors.As(err, new(net.Error))) {
		text = "host " + h.chosen.address + ": " + text
		for _, other := range h.all {
			if other != h.chosen && other.err != nil {
				text += "; host " + other.address + ": " + describe(other.err)
			}
		}
	}
	return &explained{db.name + ": " + text, err}
}

func describe(err error) string {
	for _, own := range []error{errReadOnly, errReplaced} {
		if errors.Is(err, own) {
			return own.Error()
		}
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		err = e
	}
	// An attempt to connect has a line for each address, with and without TLS.
	return strings.Join(slices.Compact(strings.Split(strings.ReplaceAll(err.Error(), "\t", ""), "\n")), " ")
}

func adviceFor(err error) string {
	switch {
	case errors.Is(err, errReadOnly), hasCode(err, readOnlyTransaction):
		return "; give the address of the primary"
	case hasCode(err, invalidPassword, invalidAuthorization):
		return "; check the user and the password in the URL, and the server's pg_hba.conf"
	case hasCode(err, invalidDatabase):
		return "; create the database, or correct its name in the URL"
	case hasCode(err, insufficientPrivilege):
		return "; the role lacks a right: it needs CONNECT and CREATE on the database, or an existing schema that it owns; see docs/postgres.md#rights"
	case hasCode(err, diskFull):
		return "; give PostgreSQL more disk space"
	case hasCode(err, tooManyConnections):
		return "; raise the connection limit"
	case errors.Is(err, errReplaced):
	case errors.As(err, new(*pgconn.ConnectError)):
		return "; check the URL, and that PostgreSQL is running"
	case errors.Is(err, context.DeadlineExceeded):
		return "; check its disk, its locks and its synchronous standby"
	}
	return ""
}

type explained struct {
	text  string
	cause error
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.cause }
