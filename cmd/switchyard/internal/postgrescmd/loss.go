package postgrescmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

func newAcceptLossCommand(a *cli.App) *cobra.Command {
	return withAcceptance(a, true, &cobra.Command{
		Use:   "accept-loss",
		Short: "Let a replica set go on after PostgreSQL has lost commits",
		Long: `Let a replica set that has stopped go on with what the database still has. Tasks
that the lost commits added are GONE, and those that they completed run again.
The nodes of the set then exit; start them again.

Read docs/postgres.md#lost-commits first: the old primary may have the commits.`,
		Example: `  switchyard postgres accept-loss --config /etc/switchyard/switchyard.yaml`,
	})
}

func newDeclareRestoreCommand(a *cli.App) *cobra.Command {
	return withAcceptance(a, false, &cobra.Command{
		Use:   "declare-restore",
		Short: "Declare that the database was restored to an earlier time",
		Long: `Declare that this copy of the database is the one to use, whether or not a node
has noticed that it lacks commits. Tasks that were added after its time are
GONE, and those that were completed run again. Nodes that are using it exit;
start them again. Before the replica set serves, it drops the buckets that have
moved away since.

Run it for each schema that was restored. See docs/postgres.md#restoring.`,
		Example: `  switchyard postgres declare-restore --config /etc/switchyard/switchyard.yaml`,
	})
}

// withAcceptance makes c begin a new lineage.
func withAcceptance(a *cli.App, onlyIfStopped bool, c *cobra.Command) *cobra.Command {
	t := newTarget(a, c)
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := t.connect(c); err != nil {
			return err
		}
		defer t.db.Close()
		s, err := t.existing(c.Context())
		switch {
		case err != nil:
			return err
		case s.Stopped != "":
			fmt.Fprintln(a.Stderr, "Lost: "+cli.Printable(s.Stopped, cli.Unlimited))
		case onlyIfStopped:
			return cli.Exitf(cli.ExitRefused, "%s has not stopped; nothing was changed; if you have restored it, run: switchyard postgres declare-restore", t.db)
		case s.Lineage == "":
			return cli.Exitf(cli.ExitRefused, "%s has never had data; nothing was changed", t.db)
		}
		if err := a.Confirm(*yes, fmt.Sprintf("Let %s go on without the commits that this database lacks?", owner(s))); err != nil {
			return err
		}
		if _, err := call(c.Context(), t, func(ctx context.Context) (pgdb.Store, error) { return s, t.db.AcceptLoss(ctx, s) }); err != nil {
			return err
		}
		others := ""
		if s.Cluster != "" {
			others = "; restart the other nodes of the cluster only when \"switchyard shard check\" passes"
		}
		return a.Done(storeView{t.schema, s}, "accepted the loss in %s; its nodes exit, so start them again%s", t.db, others)
	}
	return c
}
