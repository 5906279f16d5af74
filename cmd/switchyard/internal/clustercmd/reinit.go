package clustercmd

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/server"
)

func newClusterReinitCommand(a *cli.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "reinit NEW_DIR [HOST[:PORT]...]",
		Short: "Generate the configuration for a cluster that replaces a lost one",
		Long: `Write the files for a new cluster into NEW_DIR, ready for "switchyard restore".
It has a new cluster.id and secret, which keep out the old nodes. The authority
and the root key stay the same, so clients and profiles keep working.

The nodes have the addresses of the old ones. To use others, list them; they
form one replica set. Changes that you made to the old nodes' files by hand are
not carried over.`,
		Example: `  switchyard cluster reinit switchyard-cluster-2`,
		Args:    cli.AtLeast("NEW_DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			l, ca, err := openLayout(dir)
			if err != nil {
				return err
			}
			// This comes before the nodes are replaced, because some of the new addresses may be old ones.
			l.replaced = cli.Map(l.Nodes, func(n node) string { return n.Host })
			if len(args) > 1 {
				l.Nodes = nil
			}
			for _, address := range args[1:] {
				if err := l.addNode(address, "s1"); err != nil {
					return cli.UsageOf(c, err)
				}
			}
			if err := l.rewrite(ca, args[0]); err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(l.view(l.Nodes))
			}
			fmt.Fprintf(a.Stdout, "From now on, pass --dir %s to cluster init-node and cluster renew.\n", text.ShellWord(l.dir))
			fmt.Fprintf(a.Stdout, "Repeat any changes that you made to the old nodes' %s.\n\n", configFile)
			if l.Package {
				fmt.Fprintf(a.Stdout, "Old machines keep their %s; if one was reinstalled, use %s. On a new one, set the\n", backupEnvFile, spareEnvFile)
				fmt.Fprint(a.Stdout, "location and the key of the backups again.\n\n")
				fmt.Fprintln(a.Stdout, "On each old machine, stop the node and set its data aside:")
				fmt.Fprintf(a.Stdout, "\n  systemctl stop switchyard && mv -T %[1]s %[1]s.old\n\n", packageDataDir)
			} else {
				fmt.Fprint(a.Stdout, "Stop the old nodes. ")
			}
			l.printStart(a.Stdout, l.Nodes)
			fmt.Fprint(a.Stdout, "\nThen:\n\n")
			if l.Bootstrap == (server.BootstrapConfig{}) {
				fmt.Fprintln(a.Stdout, "  switchyard cluster bootstrap --replica-sets N --members M")
			}
			_, err = fmt.Fprintln(a.Stdout, "  switchyard doctor --wait 2m\n  switchyard restore LOCATION --paused   # with --key-file if it is encrypted")
			return err
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	return c
}

// rewrite creates a directory for a new cluster with this layout and authority.
func (l *layout) rewrite(ca *certs.Authority, dir string) (err error) {
	caKey, err := os.ReadFile(filepath.Join(l.dir, accesscmd.CAKeyFile))
	if err != nil {
		return err
	}
	if l.dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	l.ID, l.Secret, l.From, l.Bootstrap = uuid.NewString(), rand.Text(), "", l.regular()
	all, err := l.allFiles(ca, caKey)
	if err != nil {
		return err
	}
	return all.createDir(l.dir, func() error { return nil })
}

// regular returns the setting with which the nodes bootstrap themselves, or none unless their replica sets are s1, s2 and so
// on, all of one size.
func (l *layout) regular() server.BootstrapConfig {
	members := map[string]int{}
	for _, n := range l.Nodes {
		members[n.ReplicaSet]++
	}
	for i := range len(members) {
		if members[fmt.Sprint("s", i+1)]*len(members) != len(l.Nodes) {
			return server.BootstrapConfig{}
		}
	}
	return server.BootstrapConfig{ReplicaSets: len(members), Members: members["s1"]}
}
