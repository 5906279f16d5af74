package clustercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type forgottenView struct {
	Forgotten []string `json:"forgotten"`
	// Address is the value of --address for the nodes that remain, and Seeds that of cluster.seeds.
	Address string   `json:"address"`
	Seeds   []string `json:"seeds"`
}

func newClusterForgetNodeCommand(a *cli.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "forget-node NAME...",
		Short: "Stop generating files for nodes that have left",
		Long: `Remove nodes from the list in the directory from "cluster init", so that
"cluster renew", "rotate" and "reinit" leave them out. Their files stay, and
their names are not used again.

The command calls no node. To take a member out of the running cluster, use
"shard remove-member".`,
		Example: `  switchyard cluster forget-node n3`,
		Args:    cli.AtLeast("NAME"),
		RunE: func(c *cobra.Command, names []string) error {
			l, _, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			for _, name := range names {
				if _, err := l.indexOf(name); err != nil {
					return err
				}
			}
			v := forgottenView{Forgotten: slices.Compact(slices.Sorted(slices.Values(names)))}
			if len(v.Forgotten) == len(l.Nodes) {
				return cli.Exitf(cli.ExitRefused, "no node would be left; add the new ones first with: switchyard cluster init-node")
			}
			l.Nodes = slices.DeleteFunc(l.Nodes, func(n node) bool { return slices.Contains(names, n.Name) })
			l.Forgotten += len(v.Forgotten)
			l.From = "" // A single server that was taken over needed special seeds only for its first start.
			if err := l.save(); err != nil {
				return err
			}
			v.Address = l.address(l.Nodes[0])
			v.Seeds = l.seeds()
			if a.JSON() {
				return a.PrintJSON(v)
			}
			fmt.Fprintf(a.Stdout, "%s no longer lists %s. The running cluster is unchanged.\n\n", layoutFile, strings.Join(v.Forgotten, ", "))
			fmt.Fprintf(a.Stdout, "Set this in each node's %s, for its next start:\n\n", configFile)
			printSettings(a.Stdout, map[string]any{"cluster.seeds": v.Seeds})
			fmt.Fprintln(a.Stdout)
			printNewAddress(a.Stdout, v.Address)
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	return c
}
