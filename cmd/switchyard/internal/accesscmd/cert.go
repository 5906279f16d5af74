package accesscmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/server"
)

// The certificate authority's files in --dir.
const (
	CAFile    = "ca.pem"
	CAKeyFile = "ca-key.pem"
)

const Day = 24 * time.Hour

// Default lifetimes of certificates.
const (
	CADays   = 3650
	CertDays = 365
)

func NewCertCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "cert",
		Short: "Create TLS certificates",
		Long: `Create TLS certificates if you have no certificate authority of your own.
"cert ca" creates one; "cert node" and "cert client" sign certificates with it.
All files are PEM. Servers and clients need ca.pem and their own two files. Keep
ca-key.pem private. See docs/security.md.`,
		Example: `  switchyard cert ca
  switchyard cert node n1 n1.example.com 10.0.0.1
  switchyard cert client billing`,
	}
	return cli.AsGroup(c, newCertCACommand(a), newCertNodeCommand(a), newCertClientCommand(a))
}

// certFlags are shared by the subcommands.
type certFlags struct {
	dir  string
	days int
}

func (f *certFlags) add(c *cobra.Command, days int) {
	c.Flags().StringVar(&f.dir, "dir", ".", "`DIR` that holds the certificate authority and receives the new files")
	c.Flags().IntVar(&f.days, "days", days, "days until the certificate expires")
}

func (f *certFlags) valid() (time.Duration, error) {
	if f.days < 1 || f.days > 36500 {
		return 0, cli.Usagef("--days must be between 1 and 36500, not %d", f.days)
	}
	return time.Duration(f.days) * Day, nil
}

func newCertCACommand(a *cli.App) *cobra.Command {
	var flags certFlags
	c := &cobra.Command{
		Use:     "ca",
		Short:   "Create a certificate authority: " + CAFile + " and " + CAKeyFile,
		Example: `  switchyard cert ca --dir certs`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			valid, err := flags.valid()
			if err != nil {
				return err
			}
			made, err := certs.NewAuthority("Switchyard CA", time.Now(), valid)
			if err != nil {
				return err
			}
			return writeCert(a, flags.dir, CAFile, CAKeyFile, made)
		},
	}
	flags.add(c, CADays)
	return c
}

func newCertNodeCommand(a *cli.App) *cobra.Command {
	var flags certFlags
	var roles []string
	all := server.DefaultConfig().Roles
	c := &cobra.Command{
		Use:   "node NAME HOST...",
		Short: "Create a node certificate",
		Long: `Create a node certificate: NAME.pem and NAME-key.pem. The hosts are the names and
IP addresses that clients and other nodes use to reach the node.`,
		Example: `  switchyard cert node n1 n1.example.com 10.0.0.1`,
		Args:    cli.AtLeast("NAME", "HOST"),
		RunE: func(_ *cobra.Command, args []string) error {
			roles := cli.Map(roles, func(r string) string { return input.Respell(r, all...) })
			if len(roles) == 0 || slices.ContainsFunc(roles, func(r string) bool { return !slices.Contains(all, r) }) {
				return cli.Usagef("--roles must be one or more of %s", strings.Join(all, ", "))
			}
			return issueCert(a, &flags, certs.Request{Name: args[0], Hosts: args[1:], URI: certs.NodeURI(roles...)})
		},
	}
	c.Flags().StringSliceVar(&roles, "roles", all, "`ROLES` that the certificate allows")
	flags.add(c, CertDays)
	return c
}

func newCertClientCommand(a *cli.App) *cobra.Command {
	var flags certFlags
	c := &cobra.Command{
		Use:     "client NAME",
		Short:   "Create a client certificate",
		Long:    `Create a client certificate: NAME.pem and NAME-key.pem.`,
		Example: `  switchyard cert client billing`,
		Args:    cli.ExactArgs("NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			return issueCert(a, &flags, certs.Request{Name: args[0]})
		},
	}
	flags.add(c, CertDays)
	return c
}

func issueCert(a *cli.App, flags *certFlags, r certs.Request) error {
	valid, err := flags.valid()
	if err != nil {
		return err
	}
	if r.Name == "" || filepath.Base(r.Name) != r.Name || r.Name == "ca" {
		return cli.Usagef("invalid certificate name %q: it must be a plain file name other than ca", r.Name)
	}
	authority, err := certs.OpenAuthority(filepath.Join(flags.dir, CAFile), filepath.Join(flags.dir, CAKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return cli.Exitf(cli.ExitNotFound, "no certificate authority in %s; create one with: switchyard cert ca --dir %[1]s", flags.dir)
	}
	if err != nil {
		return err
	}
	r.Valid = valid
	made, err := authority.Issue(r, time.Now())
	if err != nil {
		return err
	}
	return writeCert(a, flags.dir, r.Name+".pem", r.Name+"-key.pem", made)
}

// writeCert writes a certificate and its key. It never overwrites files, which may be in use.
func writeCert(a *cli.App, dir, certName, keyName string, made certs.PEM) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	certPath, keyPath := filepath.Join(dir, certName), filepath.Join(dir, keyName)
	for _, path := range []string{certPath, keyPath} {
		if _, err := os.Lstat(path); err == nil {
			return cli.Exitf(cli.ExitRefused, "%s already exists; remove it to create a new one", path)
		}
	}
	for path, data := range map[string][]byte{certPath: made.Cert, keyPath: made.Key} {
		mode := fs.FileMode(0o644)
		if path == keyPath {
			mode = 0o600
		}
		if err := os.WriteFile(path, data, mode); err != nil {
			return err
		}
	}
	if a.JSON() {
		return a.PrintJSON(map[string]string{"cert": certPath, "key": keyPath})
	}
	fmt.Fprintf(a.Stdout, "%s\n%s\n", certPath, keyPath)
	return nil
}
