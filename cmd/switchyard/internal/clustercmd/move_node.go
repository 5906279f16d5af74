package clustercmd

import (
	"fmt"
	"maps"
	"net"
	"reflect"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type movedView struct {
	Node string `json:"node"`
	// Address is the value of --address for the whole cluster.
	Address string `json:"address"`
	nodeChanges
}

func newClusterMoveNodeCommand(a *cli.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "move-node NAME HOST[:PORT]",
		Short: "Give a node another address",
		Long: `Note a node's new address in the directory from "cluster init", write a
certificate for it, and print the settings to change. The node keeps its name
and its data, and its port unless you give another. The command calls no node.`,
		Example: `  switchyard cluster move-node n2 10.0.0.12`,
		Args:    cli.ExactArgs("NAME", "HOST"),
		RunE: func(c *cobra.Command, args []string) error {
			l, ca, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			i, err := l.indexOf(args[0])
			if err != nil {
				return err
			}
			before := l.addresses(l.Nodes[i])
			if err := l.moveNode(i, args[1]); err != nil {
				return cli.UsageOf(c, err)
			}
			n := l.Nodes[i]
			v := movedView{Node: n.Name, Address: l.address(l.Nodes[0]), nodeChanges: nodeChanges{Settings: l.addresses(n), Restart: true}}
			// A node that goes from a name to an IP address has fewer settings.
			for name := range before {
				if v.Settings[name] == nil {
					v.Settings[name] = ""
				}
			}
			v.Files, err = l.writeChanges("moved", []node{n}, func(n node) (files, error) { return l.certificate(ca, n, accesscmd.CertDays) })
			if err != nil {
				return err
			}
			if err := l.save(); err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			fmt.Fprintf(a.Stdout, "Stop %s. If it moves to another machine, take its files and its data along. Install its certificate:\n\n", n.Name)
			l.printInstall(a.Stdout, []node{n}, v.Files)
			fmt.Fprintf(a.Stdout, "\nSet this in its %s, and start it:\n\n", configFile)
			printSettings(a.Stdout, v.Settings)
			fmt.Fprint(a.Stdout, "\nGive the other nodes the same cluster.seeds, for their next start. ")
			printNewAddress(a.Stdout, v.Address)
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	return c
}

func (l *layout) moveNode(i int, address string) error {
	n := l.Nodes[i]
	to := parseNode(address)
	n.Host = to.Host
	if _, _, err := net.SplitHostPort(address); err == nil {
		n.Port = to.Port
	}
	if err := l.checkPlace(n, address); err != nil {
		return err
	}
	l.Nodes[i] = n
	return nil
}

// addresses returns the settings of a node that depend on where it is, by their full names.
func (l *layout) addresses(n node) map[string]any {
	// A single server that was taken over needed special seeds only for its first start.
	regular := *l
	regular.From = ""
	settings := flatten(regular.config(n))
	n.Host = "elsewhere.invalid"
	n.Port++
	elsewhere := flatten(regular.config(n))
	maps.DeleteFunc(settings, func(name string, value any) bool {
		return name != "cluster.seeds" && reflect.DeepEqual(value, elsewhere[name])
	})
	return settings
}
