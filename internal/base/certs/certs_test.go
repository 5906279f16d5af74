package certs

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fixture is an authority with one server's certificate.
type fixture struct {
	dir       string
	files     Files
	authority *Authority
	log       strings.Builder
}

func start(t *testing.T) *fixture {
	t.Helper()
	dir := t.TempDir()
	f := &fixture{dir: dir, files: Files{Cert: filepath.Join(dir, "n.pem"), Key: filepath.Join(dir, "n-key.pem"), CA: filepath.Join(dir, "ca.pem")}}
	made, err := NewAuthority("ca", time.Now(), time.Hour)
	require.NoError(t, err)
	key := filepath.Join(dir, "ca-key.pem")
	f.write(t, f.files.CA, made.Cert)
	f.write(t, key, made.Key)
	f.authority, err = OpenAuthority(f.files.CA, key)
	require.NoError(t, err)
	f.renew(t, "first")
	return f
}

func (f *fixture) write(t *testing.T, path string, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, data, 0o600))
}

func (f *fixture) renew(t *testing.T, name string) {
	t.Helper()
	made, err := f.authority.Issue(Request{Name: name, Hosts: []string{"localhost"}, Valid: time.Hour}, time.Now())
	require.NoError(t, err)
	f.write(t, f.files.Cert, made.Cert)
	f.write(t, f.files.Key, made.Key)
}

// shake does a handshake and returns whom the server named.
func (f *fixture) shake(t *testing.T, server, client *tls.Config) (string, error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	served := make(chan error, 1)
	go func() { s := tls.Server(a, server); served <- s.Handshake(); a.Close() }()
	c := tls.Client(b, client)
	err := c.Handshake()
	b.Close()
	if serr := <-served; err == nil && serr != nil {
		err = serr
	}
	if err != nil {
		return "", err
	}
	return c.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func TestSource_usesRenewedFilesAtTheNextHandshake(t *testing.T) {
	f := start(t)
	s, err := Open(f.files, slog.New(slog.NewTextHandler(&f.log, nil)))
	require.NoError(t, err)
	server := s.Server(ServerOptions{MinVersion: tls.VersionTLS12})
	client := func() *tls.Config { c := s.Client(tls.VersionTLS12); c.ServerName = "localhost"; return c }
	name, err := f.shake(t, server, client())
	require.NoError(t, err)
	require.Equal(t, "first", name)

	f.renew(t, "second")
	name, err = f.shake(t, server, client())
	require.NoError(t, err)
	require.Equal(t, "second", name)

	// Files that do not fit together, as in the middle of a renewal, change nothing, and are reported once.
	f.write(t, f.files.Key, []byte("half a key"))
	for range 3 {
		name, err = f.shake(t, server, client())
		require.NoError(t, err)
		require.Equal(t, "second", name)
	}
	require.NoError(t, os.Remove(f.files.CA))
	for range 3 {
		_, err = f.shake(t, server, client())
		require.NoError(t, err)
	}
	require.Equal(t, 2, strings.Count(f.log.String(), "the old ones stay in use"), f.log.String())
}

func TestSource_asksClientsForACertificateOfItsAuthority(t *testing.T) {
	f := start(t)
	s, err := Open(f.files, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	server := s.Server(ServerOptions{MinVersion: tls.VersionTLS12, ClientAuth: tls.RequireAndVerifyClientCert})
	with := s.Client(tls.VersionTLS12)
	with.ServerName = "localhost"
	_, err = f.shake(t, server, with)
	require.NoError(t, err)
	without := with.Clone()
	without.Certificates = nil
	_, err = f.shake(t, server, without)
	require.Error(t, err)

	// One of another authority is none.
	with.Certificates = start(t).pair(t)
	_, err = f.shake(t, server, with)
	require.Error(t, err)
}

func (f *fixture) pair(t *testing.T) []tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(f.files.Cert, f.files.Key)
	require.NoError(t, err)
	return []tls.Certificate{pair}
}

func TestAuthority_certificatesAreOnlyForWhatTheyAreMadeFor(t *testing.T) {
	f := start(t)
	made, err := f.authority.Issue(Request{Name: "billing", URI: "spiffe://example.com/billing", Valid: 1000 * time.Hour}, time.Now())
	require.NoError(t, err)
	pair, err := tls.X509KeyPair(made.Cert, made.Key)
	require.NoError(t, err)
	require.Equal(t, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, pair.Leaf.ExtKeyUsage)
	require.Equal(t, "spiffe://example.com/billing", pair.Leaf.URIs[0].String())
	require.Equal(t, f.authority.cert.NotAfter, pair.Leaf.NotAfter, "it ends with the authority")

	_, err = f.authority.Issue(Request{}, time.Now())
	require.ErrorContains(t, err, "no name")
	_, err = OpenAuthority(f.files.Cert, f.files.Key)
	require.ErrorContains(t, err, "not the certificate of an authority")
	_, err = OpenAuthority(f.files.CA, f.files.Key)
	require.ErrorContains(t, err, "is not the key of")
}
