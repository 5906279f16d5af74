package membership

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"
)

const (
	// MinSecret is the length of the shortest secret.
	MinSecret = 16
	// MaxOtherSecrets limits Options.OtherSecrets, because a packet is tried with each.
	MaxOtherSecrets = 4
)

// secretAdvice is for the logs of both sides, since neither can tell which of them is wrong.
const secretAdvice = "each node's cluster.secret must be the cluster.secret of the others or in their cluster.other_secrets; see docs/credentials.md"

// keyring returns the keys of gossip, or nil if it is not encrypted.
func (o Options) keyring() (*memberlist.Keyring, error) {
	if o.Secret == "" && len(o.OtherSecrets) > 0 {
		return nil, errors.New("membership: other secrets need a secret")
	} else if o.Secret == "" {
		return nil, nil
	}
	var keys [][]byte
	for _, secret := range slices.Concat([]string{o.Secret}, o.OtherSecrets) {
		if len(secret) < MinSecret {
			return nil, fmt.Errorf("membership: the secret has %d bytes, but needs at least %d", len(secret), MinSecret)
		}
		key := sha256.Sum256([]byte(secret))
		keys = append(keys, key[:])
	}
	return memberlist.NewKeyring(keys, keys[0])
}

// aboutSecrets reports whether a message of memberlist says that two nodes have different secrets. The library has no
// types for its errors, and gets those of the other side as text.
func aboutSecrets(message string) bool {
	phrases := []string{"no installed keys could decrypt", "encryption is not configured", "remote state is not encrypted"}
	return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(message, phrase) })
}

func wrongSecret(address string) *RefusedError {
	return &RefusedError{Cause: WrongSecret, mayPass: true, text: fmt.Sprintf("the node at %s and this one do not accept each other's secret: %s", address, secretAdvice)}
}

// withSecretAdvice completes the lines of memberlist's log that are about secrets.
type withSecretAdvice struct{ to io.Writer }

func (w withSecretAdvice) Write(line []byte) (int, error) {
	if !aboutSecrets(string(line)) {
		return w.to.Write(line)
	}
	_, err := fmt.Fprintf(w.to, "%s; %s", bytes.TrimSpace(line), secretAdvice)
	return len(line), err
}
