package grpctest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

// Certificates are PEM files for mutual TLS: a certificate, its key, and the authority's certificate.
type Certificates struct{ Cert, Key, CA string }

// NewCertificates writes the files for a node at 127.0.0.1.
func NewCertificates(t testing.TB) Certificates {
	t.Helper()
	dir := t.TempDir()
	files := Certificates{Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "node-key.pem"), CA: filepath.Join(dir, "ca.pem")}
	caKey := filepath.Join(dir, "ca-key.pem")
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(cert, key string, made certs.PEM) {
		check(os.WriteFile(cert, made.Cert, 0o600))
		check(os.WriteFile(key, made.Key, 0o600))
	}
	made, err := certs.NewAuthority("ca", time.Now(), time.Hour)
	check(err)
	write(files.CA, caKey, made)
	authority, err := certs.OpenAuthority(files.CA, caKey)
	check(err)
	made, err = authority.Issue(certs.Request{Name: "node", Hosts: []string{"127.0.0.1"}, URI: certs.NodeURI("frontend", "matching", "storage"), Valid: time.Hour}, time.Now())
	check(err)
	write(files.Cert, files.Key, made)
	return files
}
