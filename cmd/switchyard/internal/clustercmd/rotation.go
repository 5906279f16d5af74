package clustercmd

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

// The credentials of a layout.
const (
	credentialCA      = "ca"
	credentialSecret  = "secret"
	credentialRootKey = "root-key"
)

// The steps of a rotation. Nodes that are one step apart work together.
const (
	stepAdd    = "add"    // The new credential is accepted too.
	stepUse    = "use"    // It is used, and the old one is still accepted.
	stepFinish = "finish" // The old one is refused.
)

var (
	credentials = []string{credentialCA, credentialSecret, credentialRootKey}
	steps       = []string{stepAdd, stepUse, stepFinish}
)

// rotation is the last replacement of a credential. All files follow from it, so a step that broke off can be repeated.
type rotation struct {
	Step string `json:"step"`
	// Old is empty once the rotation is finished. For an authority, Old and New are certificates.
	Old string `json:"old,omitempty"`
	New string `json:"new"`
	// Key is that of a new authority.
	Key string `json:"key,omitempty"`
}

// open reports whether two credentials are accepted.
func (r rotation) open() bool { return r.Old != "" }

// used returns the credential that is in use, and other the one that is only accepted, or "".
func (r rotation) used() string {
	if r.Step == stepAdd {
		return r.Old
	}
	return r.New
}

func (r rotation) other() string {
	if r.Step == stepAdd {
		return r.New
	}
	return r.Old
}

// next returns the step that follows.
func (r rotation) next() string { return steps[(slices.Index(steps, r.Step)+1)%len(steps)] }

// rotate takes a credential to its next step, or leaves it at the last one.
func (l *layout) rotate(ca *certs.Authority, credential, step string) (r rotation, err error) {
	r = l.Rotations[credential]
	switch {
	case credential == credentialRootKey && l.RootKey == "":
		return r, cli.Exitf(cli.ExitRefused, "cluster init has made no root key for this cluster")
	case step == r.Step:
	case step != r.next():
		return r, cli.Exitf(cli.ExitRefused, "the next step is %q, not %q; nothing was changed", r.next(), step)
	case step == stepAdd:
		if r, err = l.newRotation(ca, credential); err != nil {
			return r, err
		}
	case step == stepFinish:
		r.Old = ""
	}
	r.Step = step
	if l.Rotations == nil {
		l.Rotations = map[string]rotation{}
	}
	l.Rotations[credential] = r
	switch credential {
	case credentialSecret:
		l.Secret = r.used()
	case credentialRootKey:
		l.RootKey = r.used()
	}
	return r, nil
}

func (l *layout) newRotation(ca *certs.Authority, credential string) (rotation, error) {
	switch credential {
	case credentialSecret:
		return rotation{Old: l.Secret, New: rand.Text()}, nil
	case credentialRootKey:
		_, key, err := access.NewKey(rand.Reader)
		return rotation{Old: l.RootKey, New: key}, err
	}
	// Some clients choose among the authorities in a file by their names alone.
	now := time.Now()
	made, err := certs.NewAuthority("Switchyard CA "+now.UTC().Format("20060102-150405"), now, accesscmd.CADays*accesscmd.Day)
	return rotation{Old: string(ca.Cert()), New: string(made.Cert), Key: string(made.Key)}, err
}

// trusted returns the content of the CA file.
func (l *layout) trusted(ca *certs.Authority) []byte {
	if r := l.Rotations[credentialCA]; r.open() {
		return []byte(r.used() + r.other())
	}
	return ca.Cert()
}

// rootKeys returns the content of a node's root key file.
func (l *layout) rootKeys() []byte {
	if r := l.Rotations[credentialRootKey]; r.open() {
		return []byte(r.used() + "\n" + r.other() + "\n")
	}
	return []byte(l.RootKey + "\n")
}

// otherSecrets returns the value of cluster.other_secrets.
func (l *layout) otherSecrets() []string {
	if r := l.Rotations[credentialSecret]; r.open() {
		return []string{r.other()}
	}
	return []string{}
}
