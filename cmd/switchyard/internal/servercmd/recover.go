package servercmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/server"
)

func NewRecoverCommand(a *cli.App) *cobra.Command {
	var repair, yes bool
	var config string
	c := &cobra.Command{
		Use:   "recover DIR",
		Short: "Recover a replica set after most members have lost their data",
		Long: `Make the member in a data directory the only member of its replica set. Use this
only if most members have LOST THEIR DATA PERMANENTLY. If they are merely down,
start them instead: whatever this member has not received would be lost.

If several members still have data, even damaged data, compare them first: without
--yes, the command prints the last log entry in a directory. Recover from the most
up-to-date one.

First stop all nodes of the replica set. After the recovery, start this node; it
becomes the master immediately. Start the others with empty data directories,
and add them with "switchyard shard add-member". Never start them with old data.

DIR is the node's data directory, or the "damaged" directory inside it, which is
then put back into use. --repair recovers what it can from damaged data. The
command deletes nothing: it sets aside what it does not use.

This command is only for data directories. For data in PostgreSQL, see
"switchyard postgres accept-loss".`,
		Example: `  switchyard recover /var/lib/switchyard
  switchyard recover /var/lib/switchyard --repair
  switchyard recover /var/lib/switchyard/damaged`,
		Args: cli.ExactArgs("DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			o := raftengine.RecoverOptions{Repair: repair, Others: []string{server.KnownNodesFile}}
			if config != "" {
				cfg, err := server.LoadConfig(config, os.Environ())
				if err != nil {
					return cli.UsageOf(c, err)
				}
				o.Member, o.ClusterID, o.BucketCount = cfg.Node.Name, cfg.Cluster.ID, uint32(cfg.BucketCount)
			}
			o.Confirm = func(r raftengine.Recovery) error { return confirmRecovery(a, yes, r) }
			r, err := raftengine.Recover(args[0], o)
			if errors.Is(err, raftengine.ErrNoData) {
				return cli.Exitf(cli.ExitNotFound, "%w; use the data directory of a server", err)
			}
			var refused *cli.ExitError
			if err != nil && !errors.As(err, &refused) {
				return &cli.ExitError{Code: cli.ExitFailed, Err: err}
			}
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(r)
			}
			fmt.Fprintf(a.Stdout, "%s is now the only member of its replica set, with everything up to entry %d.\n", r.Member, r.LastEntry)
			if r.SetAside != "" {
				fmt.Fprintf(a.Stdout, "Unused data is in %s\n", r.SetAside)
			}
			fmt.Fprintln(a.Stdout, "Start its node, then start the others with empty data directories and add them with: switchyard shard add-member")
			return nil
		},
	}
	c.Flags().BoolVar(&repair, "repair", false, "salvage what is still readable; the rest is lost")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().StringVar(&config, "config", "", "configuration `FILE` of the node, needed if meta.json and its copy are damaged")
	return c
}

func confirmRecovery(a *cli.App, yes bool, r raftengine.Recovery) error {
	if r.Damage != "" {
		fmt.Fprintln(a.Stderr, "Damage: "+r.Damage)
	}
	switch {
	case r.LostTo > 0:
		fmt.Fprintf(a.Stderr, "Removed and LOST: at least %s log entries, from %d to %d.\n", text.Count(int64(r.LostTo-r.LostFrom+1)), r.LostFrom, r.LostTo)
	case r.LostFrom > 0:
		fmt.Fprintf(a.Stderr, "Removed and LOST: any log entries from %d on.\n", r.LostFrom)
	}
	if yes {
		return nil
	}
	reach := fmt.Sprintf("%s has all data of member %s up to entry %d. Data that only other members have will be lost.\n", r.Directory, r.Member, r.LastEntry)
	if !cli.IsTerminal(a.Stdin) {
		return &cli.ExitError{Code: cli.ExitRefused, Err: errors.New(reach + "this removes all other members and needs confirmation: add --yes")}
	}
	return a.Ask(reach+"Are all nodes of its replica set stopped, and have most of them lost their data permanently?", "nothing was changed")
}
