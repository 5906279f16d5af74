package shardcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func newShardAddMemberCommand(a *cli.App) *cobra.Command {
	var noVote bool
	c := &cobra.Command{
		Use:   "add-member SET NODE",
		Short: "Add a node to its replica set",
		Long: `Add a running node to the replica set SET, which must be in its configuration.
The node copies all rows before it gets its vote, so writes continue meanwhile.
For a large replica set, increase --timeout.`,
		Example: `  switchyard shard add-member store-1 node-7
  switchyard shard add-member store-1 node-7 --timeout 10m`,
		Args: cli.ExactArgs("SET", "NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			if _, err := a.Cluster().AddReplica(c.Context(), &v1.AddReplicaRequest{ReplicaSet: args[0], Node: args[1], WithoutVote: noVote}); err != nil {
				return err
			}
			return a.Done(map[string]any{"replica_set": args[0], "node": args[1], "voter": !noVote}, "added node %s to replica set %s", args[1], args[0])
		},
	}
	c.Flags().BoolVar(&noVote, "no-vote", false, "add the node as a non-voting member")
	return c
}

func newShardRemoveMemberCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "remove-member SET NODE",
		Short: "Remove a node from its replica set",
		Long: `Remove a node from its replica set, because it is lost or will be retired. If it
is the master, another member takes over. The command waits until a majority of
the others is up to date, and fails if they do not answer or cannot call each
other. The last member with a vote cannot be removed. The data directory is not
deleted; start the node with an empty one if you want to add it again.`,
		Example: `  switchyard shard remove-member store-1 node-7`,
		Args:    cli.ExactArgs("SET", "NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			if _, err := a.Cluster().RemoveReplica(c.Context(), &v1.RemoveReplicaRequest{ReplicaSet: args[0], Node: args[1]}); err != nil {
				return err
			}
			return a.Done(map[string]any{"replica_set": args[0], "removed": args[1]}, "removed node %s from replica set %s", args[1], args[0])
		},
	}
}

func newShardHandOverCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "hand-over SET [NODE]",
		Short: "Make another member of a replica set its master",
		Long: `Make NODE, or the most up-to-date other member, the master of a replica set.
Calls wait for the new master. Run this before you stop a master's node, to
avoid an election.`,
		Example: `  switchyard shard hand-over store-1
  switchyard shard hand-over store-1 node-2`,
		Args: cli.OptionalArg("SET", "NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.ChangeMasterRequest{ReplicaSet: args[0]}
			if len(args) == 2 {
				req.Node = args[1]
			}
			resp, err := a.Cluster().ChangeMaster(c.Context(), req)
			if err != nil {
				return err
			}
			text := "node " + resp.GetMaster() + " is the master of replica set %s"
			if resp.GetMaster() == "" {
				text = "the master of replica set %s has stepped down; its successor is not known yet"
			}
			return a.Done(map[string]any{"replica_set": args[0], "master": resp.GetMaster()}, "%s", fmt.Sprintf(text, args[0]))
		},
	}
}

func newShardMembersCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "members [SET]",
		Short: "List replica set members",
		Long: `List the members of one or all replica sets: which is the master, which can
vote, and how many commands each one lags behind.`,
		Example: `  switchyard shard members
  switchyard shard members store-1`,
		Args: cli.OptionalArg("SET"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := a.Cluster().DescribeStore(c.Context(), &v1.DescribeStoreRequest{})
			if err != nil {
				return err
			}
			sets := resp.GetReplicaSets()
			if len(args) == 1 {
				i := slices.IndexFunc(sets, func(s *v1.ReplicaSetStatus) bool { return s.GetName() == args[0] })
				if i < 0 {
					return cli.Exitf(cli.ExitNotFound, "replica set %q does not exist (NO_SUCH_REPLICASET)", args[0])
				}
				sets = sets[i : i+1]
			}
			return printReplicas(a, sets)
		},
	}
}

func printReplicas(a *cli.App, sets []*v1.ReplicaSetStatus) error {
	type row struct {
		ReplicaSet string `json:"replica_set"`
		replicaView
	}
	rows := []row{}
	for _, s := range sets {
		for _, m := range viewSet(s).Members {
			rows = append(rows, row{s.GetName(), m})
		}
	}
	if a.JSON() {
		return a.PrintJSON(rows)
	}
	t := a.NewTable("REPLICA SET", "NODE", "STATE", "VOTE", "LAG", "APPLIED", "ZONE", "ADDRESS", "")
	for _, r := range rows {
		vote := "-"
		if r.Voter != nil {
			vote = map[bool]string{true: "yes", false: "no"}[*r.Voter]
		}
		note := cmp.Or(r.Error, r.Warning)
		t.Row(r.ReplicaSet, r.Node, r.State, vote, strconv.FormatUint(r.Lag, 10), strconv.FormatUint(r.Applied, 10), cli.OrDash(r.Zone), cli.OrDash(r.Address), cli.Printable(note, 120))
	}
	return t.Flush()
}
