package clustercmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/server"
)

// These commands continue from the directory of `cluster init`. They call no node.

func newClusterInitNodeCommand(a *cli.App) *cobra.Command {
	var dir, set, url string
	c := &cobra.Command{
		Use:   "init-node HOST[:PORT]...",
		Short: "Generate the configuration for further nodes",
		Long: `Write the files for further nodes into the directory from "cluster init". Once
they run, add them to their replica set with "shard add-member", or make a new
one of them with "cluster add-set".`,
		Example: `  switchyard cluster init-node 10.0.0.4
  switchyard cluster init-node --replica-set s2 10.0.0.4 10.0.0.5 10.0.0.6`,
		Args: cli.AtLeast("HOST"),
		RunE: func(c *cobra.Command, args []string) error {
			l, ca, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			if err := checkSetName(set); err != nil {
				return cli.UsageOf(c, err)
			}
			old := len(l.Nodes)
			isNew := !slices.ContainsFunc(l.Nodes, func(n node) bool { return n.ReplicaSet == set })
			if url != "" && l.Postgres == nil {
				return cli.Usagef("--postgres-url needs a cluster from: switchyard cluster init --postgres")
			} else if url != "" {
				if l.Postgres.URLs[set], err = postgresURL(url); err != nil {
					return cli.UsageOf(c, err)
				}
			}
			for _, address := range args {
				if err := l.addNode(address, set); err != nil {
					return cli.UsageOf(c, err)
				}
			}
			l.From = "" // That node has its files, and the new ones may use all seeds.
			added := l.Nodes[old:]
			all, err := l.forEach(added, func(n node) (files, error) { return l.nodeFiles(ca, n) })
			if err != nil {
				return err
			}
			if err := all.create(l.dir, l.save); err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(l.view(added))
			}
			l.printStart(a.Stdout, added)
			if l.Postgres != nil && !isNew {
				return nil // They join by starting.
			}
			fmt.Fprint(a.Stdout, "\nThen:\n\n")
			if isNew {
				fmt.Fprintf(a.Stdout, "  %s --members %d\n", a.ServerCommand("cluster add-set", set), len(added))
				return nil
			}
			for _, n := range added {
				fmt.Fprintf(a.Stdout, "  %s\n", a.ServerCommand("shard add-member", set, n.Name))
			}
			fmt.Fprint(a.Stdout, "\nIf this replaces a node, then run shard remove-member and cluster forget-node for that one.\n")
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	c.Flags().StringVar(&set, "replica-set", "s1", "`NAME` of the nodes' replica set")
	c.Flags().StringVar(&url, "postgres-url", "", "`URL` of that set's database, if it is not the one given before")
	return c
}

// checkSetName applies the rule of the server.
func checkSetName(name string) error {
	c := server.DefaultConfig()
	c.Cluster.ID, c.Node.Name, c.Cluster.ReplicaSet = "any", "any", name
	return c.Validate()
}

type renewedView struct {
	// Files has an archive or a directory for each node.
	Files   []string  `json:"files"`
	Expires time.Time `json:"expires"`
}

func newClusterRenewCommand(a *cli.App) *cobra.Command {
	var dir string
	var days int
	c := &cobra.Command{
		Use:   "renew",
		Short: "Generate new certificates for all nodes",
		Long: `Write a new certificate and key for each node from "cluster init", into a new
directory inside --dir. Copy them over the old ones; the nodes use them without
a restart. The authority stays the same, so clients need no change.`,
		Example: `  switchyard cluster renew --dir switchyard-cluster`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if days < 1 || days > accesscmd.CADays {
				return cli.Usagef("--days must be between 1 and %d, not %d", accesscmd.CADays, days)
			}
			l, ca, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			// A certificate is of no use beyond the end of its authority.
			now := time.Now().UTC()
			v := renewedView{Expires: slices.MinFunc([]time.Time{now.Add(time.Duration(days) * accesscmd.Day).Truncate(time.Second), ca.Expires()}, time.Time.Compare)}
			if v.Expires.Before(now) {
				return cli.Exitf(cli.ExitRefused, "the certificate authority has expired; replace it with: switchyard cluster rotate ca add")
			}
			v.Files, err = l.writeChanges("renewed", l.Nodes, func(n node) (files, error) { return l.certificate(ca, n, days) })
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			fmt.Fprintf(a.Stdout, "The new certificates expire on %s. Install them; no restart is needed:\n\n", v.Expires.Format(time.DateOnly))
			l.printInstall(a.Stdout, l.Nodes, v.Files)
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	c.Flags().IntVar(&days, "days", accesscmd.CertDays, "days until the certificates expire")
	return c
}
