package clustercmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
	"github.com/switchyard-dev/switchyard/server"
)

func newClusterReinitCommand(a *cli.App) *cobra.Command {
	var dir, location string
	c := &cobra.Command{
		Use:   "reinit NEW_DIR [HOST[:PORT]...]",
		Short: "Generate the configuration for a cluster that replaces a lost one",
		Long: `Write the files for a new cluster into NEW_DIR, ready for "switchyard restore".
It has a new cluster.id and secret, which keep out the old nodes. The authority
and the root key stay the same, so clients and profiles keep working.

The nodes have the addresses of the old ones, so first run "cluster forget-node"
for any that had left the cluster. To use other addresses, list them; they form
one replica set. Changes that you made to the old nodes' files by hand are not
carried over.

With --backup, the nodes get the bucket_count of the newest backup, and refuse
clients until a restore has ended.`,
		Example: `  switchyard cluster reinit switchyard-cluster-2 --backup s3://backups/switchyard`,
		Args:    cli.AtLeast("NEW_DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			l, ca, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			// This comes before the nodes are replaced, because some of the new addresses may be old ones.
			l.replaced = cli.Map(l.Nodes, func(n node) string { return n.Host })
			if len(args) > 1 {
				l.Nodes = nil
				l.Forgotten = 0
			}
			for _, address := range args[1:] {
				if err := l.addNode(address, "s1"); err != nil {
					return cli.UsageOf(c, err)
				}
			}
			if location != "" {
				if l.Buckets, err = bucketsOfBackup(c.Context(), a, location); err != nil {
					return err
				}
			}
			if err := l.rewrite(ca, args[0], location != ""); err != nil {
				return err
			}
			// The old directory may be on a read-only medium.
			if err := cli.WriteWhole(filepath.Join(dir, successorFile), l.dir+"\n", 0o600); err != nil {
				fmt.Fprintf(a.Stderr, "warning: cannot mark %s as replaced, so commands will use it without a warning: %v\n", dir, err)
			}
			if a.JSON() {
				return a.PrintJSON(l.view(l.Nodes))
			}
			fmt.Fprintf(a.Stdout, "From now on, pass --dir %s to the cluster commands that take it.\n", text.ShellWord(l.dir))
			if len(args) == 1 {
				fmt.Fprintf(a.Stdout, "The cluster needs all %s. If one had left, run cluster forget-node for it, and repeat this command with another NEW_DIR.\n",
					text.Plural(len(l.Nodes), "node"))
			}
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
				// The sets may differ in size, so --members cannot check that all nodes are up.
				fmt.Fprintf(a.Stdout, "  switchyard cluster members   # repeat until it lists %s\n", text.Plural(len(l.Nodes), "node"))
				fmt.Fprintf(a.Stdout, "  switchyard cluster bootstrap --replica-sets %d --yes\n", len(l.setSizes()))
			}
			_, err = fmt.Fprintf(a.Stdout, "  switchyard doctor --wait 2m\n  switchyard restore %s --frozen   # with --key-file if it is encrypted\n"+
				"  switchyard restore --resume-queues     # once you have checked the tasks\n", text.ShellWord(cmp.Or(location, "LOCATION")))
			return err
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	c.Flags().StringVar(&location, "backup", "", "`LOCATION` of the backups: take bucket_count from there, and wait for the restore")
	return c
}

// bucketsOfBackup returns the bucket_count of the newest backup, which may have been doubled since cluster init.
func bucketsOfBackup(ctx context.Context, a *cli.App, location string) (uint32, error) {
	var ar archive.Archive
	name, err := textfile.ExpandHome(location)
	if err == nil {
		ar.Location, err = archive.Locate(name, a.Getenv, func(note string) { fmt.Fprintln(a.Stderr, "switchyard: "+cli.Printable(note, cli.Unlimited)) })
	}
	if err != nil {
		return 0, cli.Usagef("%w", err)
	}
	all, err := ar.List(ctx)
	if err != nil && !errors.Is(err, archive.ErrNotFound) {
		return 0, err
	}
	for _, e := range slices.Backward(all) {
		if e.Manifest != nil {
			return e.Manifest.BucketCount, nil
		}
	}
	return 0, cli.Exitf(cli.ExitNotFound, "%s has no backups", ar.Location)
}

// rewrite creates a directory for a new cluster with this layout and authority.
func (l *layout) rewrite(ca *certs.Authority, dir string, wait bool) (err error) {
	caKey, err := os.ReadFile(filepath.Join(l.dir, accesscmd.CAKeyFile))
	if err != nil {
		return err
	}
	if l.dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	l.ID, l.Secret, l.From, l.Bootstrap = uuid.NewString(), rand.Text(), "", l.regular()
	delete(l.Rotations, credentialSecret)
	all, err := l.allFiles(ca, caKey)
	if err != nil {
		return err
	}
	for name := range all {
		if wait && filepath.Base(name) == configFile {
			all[name] = append(all[name], "restore:\n  wait: true\n"...)
		}
	}
	return all.createDir(l.dir, func() error { return nil })
}

// setSizes returns the number of nodes in each replica set.
func (l *layout) setSizes() map[string]int {
	members := map[string]int{}
	for _, n := range l.Nodes {
		members[n.ReplicaSet]++
	}
	return members
}

// regular returns the setting with which the nodes bootstrap themselves, or none unless their replica sets are s1, s2 and so
// on, all of one size.
func (l *layout) regular() server.BootstrapConfig {
	members := l.setSizes()
	for i := range len(members) {
		if members[fmt.Sprint("s", i+1)]*len(members) != len(l.Nodes) {
			return server.BootstrapConfig{}
		}
	}
	return server.BootstrapConfig{ReplicaSets: len(members), Members: members["s1"]}
}
