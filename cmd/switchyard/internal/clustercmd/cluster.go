package clustercmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewClusterCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Set up a cluster and manage its nodes and replica sets",
		Long: `Set up a cluster and manage its nodes and replica sets. You can send these
commands to any node. See docs/operations.md.`,
		Example: `  switchyard cluster members
  switchyard cluster bootstrap --replica-sets 3 --members 3
  switchyard cluster add-set store-4 --members 3`,
	}
	return cli.AsGroup(c, newClusterInitCommand(a), newClusterInitNodeCommand(a), newClusterRenewCommand(a), newClusterReinitCommand(a),
		newClusterRotateCommand(a), newClusterMoveNodeCommand(a), newClusterForgetNodeCommand(a), newClusterMembersCommand(a),
		newClusterBootstrapCommand(a), newClusterAddSetCommand(a), newClusterRemoveSetCommand(a), newClusterUpgradeCommand(a),
		newClusterStatusCommand(a), newClusterPlacementCommand(a))
}

type nodeView struct {
	Name        string   `json:"name"`
	Roles       []string `json:"roles"`
	Zone        string   `json:"zone,omitempty"`
	Public      string   `json:"public_address,omitempty"`
	Internal    string   `json:"internal_address,omitempty"`
	ReplicaSet  string   `json:"replica_set,omitempty"`
	State       string   `json:"state"`
	MemberState string   `json:"member_state,omitempty"`
	Uptime      float64  `json:"uptime_seconds,omitempty"`
	SyncTime    float64  `json:"sync_seconds,omitempty"`
	Version     string   `json:"version,omitempty"`
	MaxLevel    uint32   `json:"max_level,omitempty"`
}

type eventView struct {
	Time *time.Time `json:"time"`
	Kind string     `json:"kind"`
	Text string     `json:"text"`
}

func newClusterMembersCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "members",
		Aliases: []string{"nodes"},
		Short:   "List the nodes with their roles, addresses, states and versions",
		Long: `List all live nodes, and members of replica sets whose nodes are gone.

STATE is active, starting, draining (about to leave) or gone. A node with a
wrong clock stays in the state starting until the clock is corrected; its
/readyz reports the difference. MEMBER is the node's state in its replica set:
master, replica, none (not added yet), starting, failed or unreachable.`,
		Example: `  switchyard cluster members
  switchyard cluster members -o json | jq -r '.nodes[] | select(.state == "gone").name'`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().DescribeCluster(c.Context(), &v1.DescribeClusterRequest{})
			if err != nil {
				return err
			}
			return printNodes(a, resp)
		},
	}
}

func newClusterStatusCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the nodes, the feature level and the placement",
		Long: `List the nodes as "switchyard cluster members" does, followed by the feature
level and the placement of partitions.`,
		Example: `  switchyard cluster status`,
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().DescribeCluster(c.Context(), &v1.DescribeClusterRequest{})
			if err != nil {
				return err
			}
			if err := printNodes(a, resp); err != nil || a.JSON() || resp.GetLevel() == 0 {
				return err
			}
			summary := fmt.Sprintf("The feature level is %d", resp.GetLevel())
			if v := viewPlacement(resp.GetPlacement()); v != nil {
				summary += ", and " + v.String()
			}
			_, err = fmt.Fprintf(a.Stdout, "\n%s.\n", summary)
			return err
		},
	}
}

func printNodes(a *cli.App, resp *v1.DescribeClusterResponse) error {
	for _, text := range resp.GetWarnings() {
		fmt.Fprintln(a.Stderr, "Warning: "+cli.Printable(text, 1000))
	}
	if a.JSON() {
		nodes := []nodeView{}
		for _, n := range resp.GetNodes() {
			nodes = append(nodes, nodeView{n.GetName(), n.GetRoles(), n.GetZone(), n.GetPublicAddress(), n.GetInternalAddress(), n.GetReplicaSet(), n.GetState(), n.GetMemberState(),
				n.GetUptime().AsDuration().Seconds(), n.GetSyncTime().AsDuration().Seconds(), n.GetVersion(), n.GetMaxLevel()})
		}
		events := []eventView{}
		for _, e := range resp.GetEvents() {
			events = append(events, eventView{cli.ViewTime(e.GetTime()), e.GetKind(), e.GetText()})
		}
		return a.PrintJSON(map[string]any{"cluster_id": resp.GetClusterId(), "bucket_count": resp.GetBucketCount(), "answered_by": resp.GetSelf(), "nodes": nodes, "events": events,
			"level": resp.GetLevel(), "newest_level": resp.GetNewestLevel(), "placement": viewPlacement(resp.GetPlacement())})
	}
	t := a.NewTable("NODE", "STATE", "ROLES", "REPLICA SET", "MEMBER", "ZONE", "PUBLIC", "INTERNAL", "VERSION")
	for _, n := range resp.GetNodes() {
		t.Row(cli.OrDash(n.GetName()), n.GetState(), cli.OrDash(strings.Join(n.GetRoles(), ",")), cli.OrDash(n.GetReplicaSet()), cli.OrDash(n.GetMemberState()),
			cli.OrDash(n.GetZone()), cli.OrDash(n.GetPublicAddress()), cli.OrDash(n.GetInternalAddress()), cli.OrDash(n.GetVersion()))
	}
	return t.Flush()
}

type plannedView struct {
	Name    string   `json:"name"`
	Weight  float64  `json:"weight"`
	Members []string `json:"members"`
	Buckets string   `json:"buckets"`
	Count   uint32   `json:"bucket_count"`
	Done    bool     `json:"was_done"`
}

func viewPlanned(p *v1.PlannedReplicaSet) plannedView {
	v := plannedView{Name: p.GetName(), Weight: p.GetWeight(), Members: []string{}, Buckets: cli.SpansText(p.GetBuckets()), Count: p.GetBucketCount(), Done: p.GetDone()}
	for _, m := range p.GetMembers() {
		v.Members = append(v.Members, m.GetId())
	}
	return v
}

func newClusterBootstrapCommand(a *cli.App) *cobra.Command {
	var sets, members int32
	var weights []string
	var dryRun, yes bool
	c := &cobra.Command{
		Use:   "bootstrap",
		Short: "Create the store of a new cluster",
		Long: `Create the store of a new cluster. The storage nodes are grouped by the replica
set in their configuration, and the buckets are distributed over the replica
sets. If a store exists, the command fails with NON_EMPTY. If the command is
interrupted, run it again and it continues.

Only nodes that are up are included. Use --replica-sets and --members to say how
many to expect. Without both flags the command shows its plan and asks for
confirmation; scripts need --yes.`,
		Example: `  switchyard cluster bootstrap --replica-sets 3 --members 3
  switchyard cluster bootstrap --dry-run
  switchyard cluster bootstrap --replica-sets 2 --members 1 --weight big=3`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			req := &v1.BootstrapClusterRequest{ReplicaSets: sets, Members: members, Weights: map[string]float64{}}
			for _, w := range weights {
				name, text, ok := strings.Cut(w, "=")
				n, err := input.Number(text)
				if !ok || name == "" || err != nil {
					return cli.UsageOf(c, fmt.Errorf("--weight takes SET=WEIGHT, like big=3, not %q", w))
				}
				req.Weights[name] = n
			}
			return bootstrap(a, c, req, dryRun, yes || sets > 0 && members > 0)
		},
	}
	f := c.Flags()
	f.Int32Var(&sets, "replica-sets", 0, "number of replica sets to expect")
	f.Int32Var(&members, "members", 0, "number of members to expect in each replica set")
	f.StringArrayVar(&weights, "weight", nil, "`SET=WEIGHT`: relative share of the buckets (default 1); can be repeated")
	f.BoolVar(&dryRun, "dry-run", false, "only show the plan")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

func bootstrap(a *cli.App, c *cobra.Command, req *v1.BootstrapClusterRequest, dryRun, sure bool) error {
	req.DryRun = true
	plan, err := a.Cluster().BootstrapCluster(c.Context(), req)
	if err != nil {
		return err
	}
	if dryRun || !a.JSON() {
		if err := printPlan(a, plan); err != nil || dryRun {
			return err
		}
	}
	if !sure {
		if !cli.IsTerminal(a.Stdin) {
			return cli.Exitf(cli.ExitRefused, "nodes that are down would be left out: add --replica-sets and --members, or --yes to confirm")
		}
		if err := a.Ask("Create the store with these nodes?", "nothing was created"); err != nil {
			return err
		}
	}
	req.DryRun = false
	plan, err = a.Cluster().BootstrapCluster(c.Context(), req)
	if err != nil {
		return err
	}
	if a.JSON() {
		return printPlan(a, plan)
	}
	_, err = fmt.Fprintf(a.Stdout, "bootstrapped cluster %s: %s, %s\n", plan.GetClusterId(), text.Plural(len(plan.GetReplicaSets()), "replica set"), text.Plural(int64(plan.GetBucketCount()), "bucket"))
	return err
}

func printPlan(a *cli.App, resp *v1.BootstrapClusterResponse) error {
	if a.JSON() {
		sets := cli.Map(resp.GetReplicaSets(), viewPlanned)
		return a.PrintJSON(map[string]any{"cluster_id": resp.GetClusterId(), "bucket_count": resp.GetBucketCount(), "replica_sets": sets})
	}
	t := a.NewTable("REPLICA SET", "WEIGHT", "BUCKETS", "", "MEMBERS", "")
	for _, p := range resp.GetReplicaSets() {
		v := viewPlanned(p)
		done := ""
		if v.Done {
			done = "already created"
		}
		t.Row(v.Name, strconv.FormatFloat(v.Weight, 'g', -1, 64), text.Count(int64(v.Count)), cli.Printable(v.Buckets, 40), strings.Join(v.Members, ","), done)
	}
	return t.Flush()
}

func newClusterAddSetCommand(a *cli.App) *cobra.Command {
	var weight float64
	var members int32
	c := &cobra.Command{
		Use:   "add-set NAME",
		Short: "Add a replica set of new nodes to the store",
		Long: `Create a replica set from the nodes that have its name in their configuration,
and add it to the store. The rebalancer then moves buckets to it according to
its weight. With --weight 0 the replica set stays empty until you change its
weight with "switchyard shard weight".`,
		Example: `  switchyard cluster add-set store-4 --members 3
  switchyard cluster add-set big --weight 2`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.AddReplicaSetRequest{Name: args[0], Members: members}
			if c.Flags().Changed("weight") {
				req.Weight = &weight
			}
			resp, err := a.Cluster().AddReplicaSet(c.Context(), req)
			if err != nil {
				return err
			}
			v := viewPlanned(resp.GetReplicaSet())
			return a.Done(v, "added replica set %s with %s: %s", v.Name, text.Plural(len(v.Members), "member"), strings.Join(v.Members, ", "))
		},
	}
	c.Flags().Float64Var(&weight, "weight", 1, "relative share of the buckets")
	c.Flags().Int32Var(&members, "members", 0, "number of members to expect")
	return c
}

func newClusterRemoveSetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "remove-set NAME",
		Short: "Remove a replica set that owns no buckets",
		Long: `Remove a replica set from the store. It must own no buckets, its nodes must be
stopped, and the replica sets that answer must own every bucket:

  switchyard shard weight NAME 0      move its buckets away
  switchyard shard info               wait until it has no buckets
  (stop its nodes)
  switchyard cluster remove-set NAME`,
		Example: `  switchyard cluster remove-set store-4`,
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if _, err := a.Cluster().RemoveReplicaSet(c.Context(), &v1.RemoveReplicaSetRequest{Name: args[0]}); err != nil {
				return err
			}
			return a.Done(map[string]any{"removed": args[0]}, "removed replica set %s", args[0])
		},
	}
}
