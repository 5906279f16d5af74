package clustercmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func newClusterUpgradeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "upgrade",
		Short: "Show node versions and finish an upgrade",
		Long: `A cluster or single server stores a feature level. Nodes write only what that
level supports, so you can upgrade them one at a time and still roll back. Once
all nodes run the new version, finish the upgrade to raise the level and enable
the new features. See docs/upgrading.md.`,
		Example: `  switchyard cluster upgrade status
  switchyard cluster upgrade finish`,
	}
	return cli.AsGroup(c, newUpgradeStatusCommand(a), newUpgradeFinishCommand(a))
}

// callUpgrade calls the upgrade service, which older nodes lack.
func callUpgrade(parent context.Context, a *cli.App, fn func(context.Context, v1.UpgradeServiceClient) error) error {
	err := cli.CallAdmin(parent, a, v1.NewUpgradeServiceClient, fn)
	if reason.Of(err) == reason.UnknownMethod {
		return cli.Exitf(cli.ExitRefused, "the node at %s runs a version without feature levels; upgrade it, or connect to an upgraded node; see docs/upgrading.md", a.Address)
	}
	return err
}

type upgradeView struct {
	Level       uint32            `json:"level"`
	NewestLevel uint32            `json:"newest_level"`
	Pending     bool              `json:"pending"`
	CanFinish   bool              `json:"can_finish"`
	Obstacles   []string          `json:"obstacles"`
	Nodes       []nodeVersionView `json:"nodes"`
}

type nodeVersionView struct {
	Name     string     `json:"name"`
	Version  string     `json:"version"`
	MaxLevel uint32     `json:"max_level"`
	State    string     `json:"state"`
	LastSeen *time.Time `json:"last_seen,omitempty"`
}

func viewUpgrade(resp *v1.DescribeUpgradeResponse) upgradeView {
	v := upgradeView{Level: resp.GetLevel(), NewestLevel: resp.GetNewestLevel(), Obstacles: append([]string{}, resp.GetObstacles()...)}
	v.Pending = v.Level < v.NewestLevel
	v.CanFinish = v.Pending && len(v.Obstacles) == 0
	for _, n := range resp.GetNodes() {
		node := nodeVersionView{n.GetName(), n.GetVersion(), n.GetMaxLevel(), "running", cli.ViewTime(n.GetLastSeen())}
		if n.GetDown() {
			node.State = "down"
		}
		v.Nodes = append(v.Nodes, node)
	}
	return v
}

func newUpgradeStatusCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the feature level, node versions and remaining steps",
		Long: `Show the feature level, the version of each node and the remaining steps.

MAX LEVEL is the highest feature level that a node supports. A node that is down
is listed with its last known version, and by its gossip address if its name is
unknown.`,
		Example: `  switchyard cluster upgrade status
  switchyard cluster upgrade status -o json | jq .can_finish`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return callUpgrade(c.Context(), a, func(ctx context.Context, uc v1.UpgradeServiceClient) error {
				resp, err := uc.DescribeUpgrade(ctx, &v1.DescribeUpgradeRequest{})
				if err != nil {
					return err
				}
				return printUpgrade(a, viewUpgrade(resp))
			})
		},
	}
}

func printUpgrade(a *cli.App, v upgradeView) error {
	if a.JSON() {
		return a.PrintJSON(v)
	}
	t := a.NewTable("NODE", "STATE", "VERSION", "MAX LEVEL")
	for _, n := range v.Nodes {
		level := "-"
		if n.MaxLevel != 0 {
			level = strconv.Itoa(int(n.MaxLevel))
		}
		t.Row(cli.OrDash(n.Name), n.State, cli.OrDash(n.Version), level)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	text := fmt.Sprintf("\nThe feature level is %d, the newest that this node supports.\n", v.Level)
	if v.CanFinish {
		text = fmt.Sprintf("\nThe feature level is %d. All nodes support level %d. To raise it permanently, run: %s\n", v.Level, v.NewestLevel, a.ServerCommand("cluster upgrade finish"))
	} else if v.Pending {
		text = fmt.Sprintf("\nThe feature level is %d. It cannot be raised to %d yet:\n", v.Level, v.NewestLevel)
		for _, obstacle := range v.Obstacles {
			text += "  " + cli.Printable(obstacle, 1000) + "\n"
		}
	}
	_, err := fmt.Fprint(a.Stdout, text)
	return err
}

type finishedView struct {
	PreviousLevel uint32 `json:"previous_level"`
	Level         uint32 `json:"level"`
}

func newUpgradeFinishCommand(a *cli.App) *cobra.Command {
	var without []string
	c := &cobra.Command{
		Use:   "finish",
		Short: "Raise the feature level, which rules out a rollback",
		Long: `Raise the feature level to the newest one. This cannot be undone: earlier
versions can no longer join the cluster or open its data.

The command exits with code 4 unless every node supports that level, including
nodes without storage. Nodes that are down count with their last known version.
It is safe to run the command again.`,
		Example: `  switchyard cluster upgrade finish
  switchyard cluster upgrade finish --without frontend-7`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return callUpgrade(c.Context(), a, func(ctx context.Context, uc v1.UpgradeServiceClient) error {
				resp, err := uc.FinishUpgrade(ctx, &v1.FinishUpgradeRequest{Without: without})
				switch v := (finishedView{resp.GetPreviousLevel(), resp.GetLevel()}); {
				case err != nil:
				case a.JSON():
					err = a.PrintJSON(v)
				case v.PreviousLevel == v.Level:
					_, err = fmt.Fprintf(a.Stdout, "the feature level is already %d\n", v.Level)
				default:
					_, err = fmt.Fprintf(a.Stdout, "raised the feature level from %d to %d\n", v.PreviousLevel, v.Level)
					suggestPlacement(a, c)
				}
				return err
			})
		},
	}
	c.Flags().StringSliceVar(&without, "without", nil, "ignore this permanently removed `NODE`; can be repeated")
	return c
}
