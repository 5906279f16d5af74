package push

import (
	"context"
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

// ReadRoots reads the certificates of authorities from a file.
func ReadRoots(path string) (*x509.CertPool, error) {
	roots, _, err := readRoots(path)
	return roots, err
}

// readRoots also reports whether the file ends within a certificate.
func readRoots(path string) (roots *x509.CertPool, cut bool, err error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, false, err
	}
	roots = x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(text)) {
		return nil, false, fmt.Errorf("%s has no certificate in PEM", path)
	}
	const end = "-----END CERTIFICATE-----"
	rest := text[strings.LastIndex(text, end)+len(end):]
	return roots, strings.Contains(rest, "-----BEGIN CERTIFICATE"), nil
}

// FollowRoots is like FollowSecrets, for the authorities that verify the application.
func (s *Sender) FollowRoots(ctx context.Context, path string, say func(string)) {
	follow(ctx, path, "CA certificates", say, func() (bool, error) {
		roots, cut, err := readRoots(path)
		if err != nil {
			return false, err
		}
		if cut {
			return false, fmt.Errorf("%s ends within a certificate", path)
		}
		old := s.transport.Load()
		if roots.Equal(old.TLSClientConfig.RootCAs) {
			return false, nil
		}
		next := old.Clone()
		next.TLSClientConfig.RootCAs = roots
		s.transport.Store(next) // The old one closes its connections when they have been idle.
		return true, nil
	})
}
