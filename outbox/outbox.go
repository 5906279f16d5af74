package outbox

import (
	"cmp"
	"context"
	"database/sql"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/divert"
)

//go:embed schema.sql
var migration string

// Migration returns one SQL statement that creates or upgrades the schema switchyard_outbox. It can be run any number of times.
func Migration() string { return migration }

// Tx is a transaction of pgx.
type Tx interface {
	QueryRow(ctx context.Context, query string, args ...any) pgx.Row
	Commit(ctx context.Context) error
}

// SQLTx is a transaction of database/sql, or of a library that wraps it.
type SQLTx interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	Commit() error
}

const (
	addQuery       = "SELECT switchyard_outbox.add($1, $2, $3::text::json, $4::text::json)::text"
	firstTimeQuery = "SELECT switchyard_outbox.first_time($1)"
)

// Add adds a task if tx commits. The client provides the namespace and the middleware. After the commit, you can await the result's Ref. Before
// that, it can be a parent of other tasks in tx.
func Add(ctx context.Context, client *switchyard.Client, tx Tx, queue string, task switchyard.Task) (switchyard.AddResult, error) {
	return add(ctx, client, queue, task, func(ctx context.Context, args ...any) pgx.Row { return tx.QueryRow(ctx, addQuery, args...) })
}

// AddSQL is Add for database/sql.
func AddSQL(ctx context.Context, client *switchyard.Client, tx SQLTx, queue string, task switchyard.Task) (switchyard.AddResult, error) {
	return add(ctx, client, queue, task, func(ctx context.Context, args ...any) pgx.Row { return tx.QueryRowContext(ctx, addQuery, args...) })
}

func add(ctx context.Context, client *switchyard.Client, queue string, task switchyard.Task, call func(context.Context, ...any) pgx.Row) (switchyard.AddResult, error) {
	result, err := divert.Add(ctx, client, queue, task, func(ctx context.Context, queue string, spec *v1.TaskSpec) (id string, err error) {
		kind := spec.Kind
		payload := sql.NullString{}
		spec.Kind = ""
		if spec.JsonBytes && utf8.Valid(spec.Payload) && json.Valid(spec.Payload) {
			payload = sql.NullString{String: string(spec.Payload), Valid: true}
			spec.Payload = nil
		}
		options, err := optionsOf(spec, cmp.Or(client.Namespace(), switchyard.DefaultNamespace))
		if err == nil {
			err = call(ctx, queue, kind, payload, string(options)).Scan(&id)
		}
		return id, err
	})
	return result.(switchyard.AddResult), explain(err)
}

func optionsOf(spec *v1.TaskSpec, namespace string) ([]byte, error) {
	encoded, err := protojson.Marshal(spec)
	if err != nil {
		return nil, err
	}
	options := map[string]any{"namespace": namespace}
	if err := json.Unmarshal(encoded, &options); err != nil {
		return nil, err
	}
	return json.Marshal(options)
}

// FirstTime reports whether no transaction that has committed has passed this key, such as a task's ID or steps.Key. Call it first in tx,
// and make your changes only if it is true. It waits for another transaction that has passed the key and is still open.
func FirstTime(ctx context.Context, tx Tx, key string) (first bool, err error) {
	err = tx.QueryRow(ctx, firstTimeQuery, key).Scan(&first)
	return first, explain(err)
}

// FirstTimeSQL is FirstTime for database/sql.
func FirstTimeSQL(ctx context.Context, tx SQLTx, key string) (first bool, err error) {
	err = tx.QueryRowContext(ctx, firstTimeQuery, key).Scan(&first)
	return first, explain(err)
}

func explain(err error) error {
	const noSchema = "3F000"
	var state interface{ SQLState() string }
	if errors.As(err, &state) && state.SQLState() == noSchema {
		return fmt.Errorf(`%w; run the migration that "switchyard outbox sql" prints`, err)
	}
	return err
}
