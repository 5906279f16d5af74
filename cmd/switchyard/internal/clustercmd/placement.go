package clustercmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type placementView struct {
	Name          string     `json:"name"`
	MasterPercent uint32     `json:"master_percent"`
	SwitchEnd     *time.Time `json:"switch_end,omitempty"`
	Untold        []string   `json:"untold,omitempty"`
}

// viewPlacement returns nil if the node has reported none.
func viewPlacement(p *v1.ClusterPlacement, untold ...string) *placementView {
	if p == nil {
		return nil
	}
	return &placementView{p.GetName(), p.GetMasterPercent(), cli.ViewTime(p.GetSwitchEnd()), untold}
}

func (v *placementView) String() string {
	name := cli.Printable(v.Name, 20)
	if v.SwitchEnd == nil {
		return "the placement is " + name
	}
	return fmt.Sprintf("the placement is switching to %s until %s; now %d%% of the partitions are on their masters and %d%% on the ring",
		name, v.SwitchEnd.Format(time.RFC3339), v.MasterPercent, 100-v.MasterPercent)
}

func newClusterPlacementCommand(a *cli.App) *cobra.Command {
	var over time.Duration
	c := &cobra.Command{
		Use:   "placement [master|ring]",
		Short: "Show or change how partitions are assigned to nodes",
		Long: `Show or change how the cluster chooses the owner of each partition.

  master   the master of the replica set that stores the partition, if it is an
           active matching node; this saves a hop for every write
  ring     the hash ring of the matching nodes

The command returns at once, and the partitions move during the time given by
--over. No node has to restart, and you can switch back at any time. A change
needs feature level 4. See docs/partitions.md.`,
		Example: `  switchyard cluster placement
  switchyard cluster placement master
  switchyard cluster placement ring --over 10m`,
		ValidArgs: []string{"master", "ring"},
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 || cobra.OnlyValidArgs(c, args) != nil || (len(args) == 0 && c.Flags().Changed("over")) {
				return cli.UsageOf(c, errors.New("name one placement to switch to: master or ring"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return showPlacement(a, c)
			}
			resp, err := a.Cluster().SetPlacement(c.Context(), &v1.SetPlacementRequest{Name: args[0], Over: durationpb.New(over)})
			if err != nil {
				return err
			}
			for _, set := range resp.GetUntold() {
				fmt.Fprintf(a.Stderr, "Warning: replica set %s did not answer; it will follow when it is back\n", cli.Printable(set, 255))
			}
			v := viewPlacement(resp.GetPlacement(), resp.GetUntold()...)
			return a.Done(v, "%v", v)
		},
	}
	c.Flags().DurationVar(&over, "over", time.Minute, "time over which the partitions move; 0 moves all at once")
	return c
}

func showPlacement(a *cli.App, c *cobra.Command) error {
	resp, err := a.Cluster().DescribeCluster(c.Context(), &v1.DescribeClusterRequest{})
	v := viewPlacement(resp.GetPlacement())
	switch {
	case err != nil:
		return err
	case v != nil:
		return a.Done(v, "%v", v)
	case resp.GetClusterId() == "":
		return cli.Exitf(cli.ExitRefused, "this is a single node, which owns all partitions; only a cluster has a placement")
	}
	return cli.Exitf(cli.ExitRefused, "the node reports no placement: it has not reached a master yet, or runs an earlier version, which always uses the ring")
}

// suggestPlacement tells the operator of an upgraded cluster about the default of new ones.
func suggestPlacement(a *cli.App, c *cobra.Command) {
	resp, _ := a.Cluster().DescribeCluster(c.Context(), &v1.DescribeClusterRequest{}) // The command has succeeded even without advice.
	if p := resp.GetPlacement(); p != nil && !p.GetChosen() {
		fmt.Fprintf(a.Stderr, "This cluster still places partitions by the hash ring. To own them where their data is, which is faster, run: %s\n", a.ServerCommand("cluster placement master"))
	}
}
