package postgrescmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

type migrateView struct {
	Schema  string `json:"schema"`
	From    int    `json:"from"`
	Version int    `json:"version"`
}

func newMigrateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Create the schema, or bring it up to date",
		Long: `Create the schema and its tables, or bring them to this program's version. A
starting node does the same. It is safe to run the command again.`,
		Example: `  switchyard postgres migrate --config /etc/switchyard/switchyard.yaml`,
	}
	t := newTarget(a, c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := t.connect(c); err != nil {
			return err
		}
		defer t.db.Close()
		report, err := call(c.Context(), t, t.db.Check)
		if err != nil {
			return err
		}
		for _, w := range report.Warnings {
			fmt.Fprintln(a.Stderr, "warning: "+w)
		}
		from, err := call(c.Context(), t, t.db.Migrate)
		if err != nil {
			return err
		}
		v := migrateView{t.schema, from, pgdb.Version}
		if from == v.Version {
			return a.Done(v, "%s already has version %d", t.db, v.Version)
		}
		return a.Done(v, "migrated %s to version %d", t.db, v.Version)
	}
	return c
}

// storeView is a schema as it was before a change.
type storeView struct {
	Schema string `json:"schema"`
	pgdb.Store
}

func newDropCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "drop",
		Short: "Delete the schema's tables with all their tasks",
		Long: `Delete Switchyard's tables with ALL THEIR TASKS, and the schema unless it has
other objects. Stop the nodes of the replica set first. In a cluster that goes
on, drain the set and remove it before that.`,
		Example: `  switchyard postgres drop --postgres-schema switchyard_s2`,
	}
	t := newTarget(a, c)
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := t.connect(c); err != nil {
			return err
		}
		defer t.db.Close()
		s, err := t.existing(c.Context())
		if err != nil {
			return err
		}
		if err := a.Confirm(*yes, fmt.Sprintf("Delete all tasks in %s, which belongs to %s?", t.db, owner(s))); err != nil {
			return err
		}
		if _, err := call(c.Context(), t, t.db.Drop); err != nil {
			return err
		}
		return a.Done(storeView{t.schema, s}, "dropped %s", t.db)
	}
	return c
}
