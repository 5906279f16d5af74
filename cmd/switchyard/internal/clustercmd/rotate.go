package clustercmd

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type rotatedView struct {
	Credential string `json:"credential"`
	Step       string `json:"step"`
	// Next is empty after the last step.
	Next string `json:"next"`
	nodeChanges
}

func newClusterRotateCommand(a *cli.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "rotate CREDENTIAL STEP",
		Short: "Replace the certificate authority, the secret or the root key",
		Long: `Replace a credential from "cluster init" while the cluster runs. CREDENTIAL is ca,
secret or root-key. There are three steps:

  add      the new credential is accepted beside the old one
  use      the new one is used, and the old one is still accepted
  finish   the old one is refused

Each step updates --dir, and prints what to do on the nodes and the clients.
It calls no node. Complete a step everywhere before you take the next. You can
repeat the last step to see its instructions again. See docs/credentials.md.`,
		Example: `  switchyard cluster rotate ca add
  switchyard cluster rotate ca use
  switchyard cluster rotate ca finish`,
		Args:      cli.ExactArgs("CREDENTIAL", "STEP"),
		ValidArgs: slices.Concat(credentials, steps),
		RunE: func(_ *cobra.Command, args []string) error {
			credential, step := args[0], args[1]
			if !slices.Contains(credentials, credential) {
				return cli.Usagef("CREDENTIAL must be one of %s, not %q", strings.Join(credentials, ", "), credential)
			}
			if !slices.Contains(steps, step) {
				return cli.Usagef("STEP must be one of %s, not %q", strings.Join(steps, ", "), step)
			}
			l, ca, err := openLayout(dir, a.Stderr)
			if err != nil {
				return err
			}
			v, err := l.takeStep(ca, credential, step)
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			l.printStep(a.Stdout, v)
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "`DIR` from cluster init")
	return c
}

// takeStep saves a step of a rotation, and writes its files.
func (l *layout) takeStep(ca *certs.Authority, credential, step string) (v rotatedView, err error) {
	r, err := l.rotate(ca, credential, step)
	if err != nil {
		return v, err
	}
	v = rotatedView{Credential: credential, Step: step, nodeChanges: noChanges()}
	if r.open() {
		v.Next = r.next()
	}
	if err := l.save(); err != nil {
		return v, err
	}
	var makeFiles func(node) (files, error)
	switch credential {
	case credentialSecret:
		v.Settings = map[string]any{"cluster.secret": l.Secret, "cluster.other_secrets": l.otherSecrets()}
		v.Restart = true
		return v, nil
	case credentialRootKey:
		// In between, the nodes accept both keys alike, and it is the clients that change.
		if err := l.replace(rootKeyFile, l.RootKey+"\n"); err != nil || step == stepUse {
			return v, err
		}
		v.Restart = true
		makeFiles = func(node) (files, error) { return files{rootKeyFile: l.rootKeys()}, nil }
	case credentialCA:
		if ca, err = l.writeAuthority(r); err != nil {
			return v, err
		}
		makeFiles = func(n node) (own files, err error) {
			own = files{}
			if step == stepUse {
				own, err = l.certificate(ca, n, accesscmd.CertDays)
			}
			own[accesscmd.CAFile] = l.trusted(ca)
			return own, err
		}
	}
	v.Files, err = l.writeChanges(credential+"-"+step, l.Nodes, makeFiles)
	return v, err
}

// writeAuthority brings the CA's files to a step, and returns the authority that signs from then on.
func (l *layout) writeAuthority(r rotation) (*certs.Authority, error) {
	// The certificates come first, so that the key always has its own among them.
	if err := l.replace(accesscmd.CAFile, r.used()+r.other()); err != nil {
		return nil, err
	}
	if r.Step != stepAdd {
		if err := l.replace(accesscmd.CAKeyFile, r.Key); err != nil {
			return nil, err
		}
	}
	return certs.OpenAuthority(filepath.Join(l.dir, accesscmd.CAFile), filepath.Join(l.dir, accesscmd.CAKeyFile))
}

// printStep says what completes a step.
func (l *layout) printStep(w io.Writer, v rotatedView) {
	if len(v.Files) > 0 {
		fmt.Fprint(w, "Install the new files on the nodes:\n\n")
		l.printInstall(w, l.Nodes, v.Files)
		fmt.Fprintln(w)
	}
	if len(v.Settings) > 0 {
		fmt.Fprintf(w, "Set this in the %s of each node:\n\n", configFile)
		printSettings(w, v.Settings)
		fmt.Fprintln(w)
	}
	if v.Restart {
		fmt.Fprint(w, "Restart the nodes one at a time. Before you stop one, run on its machine:\n\n")
		fmt.Fprint(w, "  switchyard health --config FILE --can-stop --reserve --wait 5m\n\n")
	}
	caFile := text.ShellWord(filepath.Join(l.dir, accesscmd.CAFile))
	keyFile := text.ShellWord(filepath.Join(l.dir, rootKeyFile))
	profile := fmt.Sprintf("SWITCHYARD_API_KEY=$(cat %s) switchyard profile set NAME --address %s", keyFile, text.ShellWord(l.address(l.Nodes[0])))
	if l.Secure {
		profile += " --ca " + caFile
	}
	switch {
	case v.Credential == credentialCA && !l.Secure:
	case v.Credential == credentialCA && v.Step == stepUse:
		fmt.Fprintf(w, "If clients have certificates, issue new ones: switchyard cert client NAME --dir %s\n\n", text.ShellWord(l.dir))
	case v.Credential == credentialCA:
		fmt.Fprintf(w, "Copy %s over the CA file of every client. For the profile from cluster init:\n\n  %s\n\n", caFile, profile)
	case v.Credential == credentialRootKey && v.Step == stepUse:
		fmt.Fprintf(w, "Give the key in %s to all that use the root key. For the profile from cluster init:\n\n  %s\n\n", keyFile, profile)
		if l.Package {
			fmt.Fprintf(w, "The backups use it too: change SWITCHYARD_API_KEY in %s on each node.\n\n", l.path(l.Nodes[0], backupEnvFile))
		}
	}
	if v.Next == "" {
		fmt.Fprintln(w, "That completes the rotation.")
		return
	}
	fmt.Fprintf(w, "When that is done everywhere, run: switchyard cluster rotate %s %s --dir %s\n", v.Credential, v.Next, text.ShellWord(l.dir))
}
