package postgrescmd

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/server"
)

func NewPostgresCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "postgres",
		Short: "Manage a replica set's schema in PostgreSQL",
		Long: `Manage the schema of one replica set. These commands connect to PostgreSQL, not
to a node. They find the URL and the schema as a server does: in flags, in
SWITCHYARD_ variables, or in the file given with --config.

The exit code is 5 if PostgreSQL does not answer, and 4 if it cannot be used as
it is. See docs/postgres.md.`,
		Example: `  switchyard postgres check --postgres-url postgres://switchyard@db/switchyard
  switchyard postgres migrate --config /etc/switchyard/switchyard.yaml`,
	}
	return cli.AsGroup(c, newCheckCommand(a), newMigrateCommand(a), newDropCommand(a), newAcceptLossCommand(a), newDeclareRestoreCommand(a))
}

// target is the schema on which a command works.
type target struct {
	a      *cli.App
	flags  cli.PostgresFlags
	config string
	schema string
	db     *pgdb.DB
}

// newTarget adds the flags that select a schema to c.
func newTarget(a *cli.App, c *cobra.Command) *target {
	t := &target{a: a}
	t.flags.Bind(c)
	c.Flags().StringVar(&t.config, "config", "", "configuration `FILE` of a node of the replica set")
	c.Args = cli.ExactArgs()
	return t
}

// connect sets t.db, which the caller closes.
func (t *target) connect(c *cobra.Command) error {
	p, err := server.LoadPostgres(t.config, append(os.Environ(), t.flags...))
	if err == nil && p.URL == "" {
		err = errors.New("no database is given; use --postgres-url, SWITCHYARD_POSTGRES_URL or --config")
	}
	if err != nil {
		return cli.UsageOf(c, err)
	}
	ctx, cancel := context.WithTimeout(c.Context(), t.a.Timeout)
	defer cancel()
	t.schema = p.Schema
	t.db, err = pgdb.Connect(ctx, pgdb.Config{URL: p.URL, Schema: p.Schema, AllowUnsafe: p.AllowUnsafe})
	return withCode(err)
}

// call calls a method of the database within --timeout.
func call[T any](ctx context.Context, t *target, method func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, t.a.Timeout)
	defer cancel()
	result, err := method(ctx)
	return result, withCode(t.db.Explain(err))
}

func withCode(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(net.Error)):
		return &cli.ExitError{Code: cli.ExitUnavailable, Err: err}
	}
	return &cli.ExitError{Code: cli.ExitRefused, Err: err}
}

// existing returns what the schema says about itself, or an error if it has no tables.
func (t *target) existing(ctx context.Context) (pgdb.Store, error) {
	s, err := call(ctx, t, t.db.Store)
	if err == nil && s.Version == 0 {
		err = cli.Exitf(cli.ExitNotFound, "%s has no tables of Switchyard; check --postgres-schema", t.db)
	}
	return s, err
}

func owner(s pgdb.Store) string {
	switch {
	case s.ReplicaSet == "":
		return "no node yet"
	case s.Cluster == "":
		return "a single server"
	}
	return cli.Printable("replica set "+s.ReplicaSet+" of cluster "+s.Cluster, cli.Unlimited)
}
