package consoletest

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/server"
)

// Encrypted makes a node use TLS with an authority of its own. With certified, it asks clients for certificates.
func Encrypted(t testing.TB, certified bool) func(*server.Config) {
	dir := t.TempDir()
	write := func(name string, made certs.PEM) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".pem"), made.Cert, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".key"), made.Key, 0o600))
	}
	authority, err := certs.NewAuthority("test", time.Now(), 24*time.Hour)
	require.NoError(t, err)
	write("ca", authority)
	write("node", issue(t, dir, "node", "127.0.0.1"))
	return func(c *server.Config) {
		c.TLS = server.TLSConfig{Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "node.key")}
		if certified {
			c.TLS.CA = filepath.Join(dir, "ca.pem")
		}
	}
}

func issue(t testing.TB, dir, name string, hosts ...string) certs.PEM {
	authority, err := certs.OpenAuthority(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	require.NoError(t, err)
	made, err := authority.Issue(certs.Request{Name: name, Hosts: hosts, Valid: 24 * time.Hour}, time.Now())
	require.NoError(t, err)
	return made
}

// ClientTLS returns the settings of a client that has a certificate with a name, or none if that is empty. It returns
// nil unless the node is Encrypted.
func (n *Node) ClientTLS(name string) *tls.Config {
	if n.certs == "" {
		return nil
	}
	authority, err := os.ReadFile(filepath.Join(n.certs, "ca.pem"))
	require.NoError(n.t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if name != "" {
		made := issue(n.t, n.certs, name)
		pair, err := tls.X509KeyPair(made.Cert, made.Key)
		require.NoError(n.t, err)
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}
