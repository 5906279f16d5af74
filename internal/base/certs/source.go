package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

// Files are the PEM files of a Source.
type Files struct {
	// Cert has the certificate, followed by those between it and the root. Key has its
	// private key. Both can be empty if only Client is used.
	Cert, Key string
	// CA has the certificates of the authorities that sign those of the other side. It can be
	// empty.
	CA string
}

// Source has certificates from files. It looks at the files at each handshake. When what is
// new in them cannot be used, it logs the reason and keeps the certificates that it has. It is
// safe for concurrent use.
type Source struct {
	// Time is the clock by which the other side's certificate must be valid; nil for the machine's. Set it before the first use.
	Time func() time.Time

	files  Files
	logger *slog.Logger

	mu   sync.Mutex
	seen [3][]byte // the files at the last look, used or not
	now  *pair
	said string // what was last logged, so that the log has it once and not at each handshake
}

// pair is what was in the files at one moment.
type pair struct {
	cert  tls.Certificate
	roots *x509.CertPool // nil without a CA

	firstToExpire *x509.Certificate
}

// Open reads the files. logger gets what is wrong with later versions of them.
func Open(f Files, logger *slog.Logger) (*Source, error) {
	s := &Source{files: f, logger: logger}
	seen, err := s.read()
	if err != nil {
		return nil, err
	}
	if s.now, err = s.parse(seen); err != nil {
		return nil, err
	}
	s.seen = seen
	return s, nil
}

func (s *Source) read() (data [3][]byte, err error) {
	for i, name := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		if name == "" {
			continue
		}
		if data[i], err = os.ReadFile(name); err != nil {
			return data, err
		}
	}
	return data, nil
}

func (s *Source) parse(data [3][]byte) (*pair, error) {
	p := &pair{firstToExpire: firstToExpire(data[0], data[2])}
	if s.files.Cert != "" || s.files.Key != "" {
		var err error
		if p.cert, err = tls.X509KeyPair(data[0], data[1]); err != nil {
			return nil, fmt.Errorf("%s and %s: %w", s.files.Cert, s.files.Key, err)
		}
	}
	if s.files.CA != "" {
		p.roots = x509.NewCertPool()
		if !p.roots.AppendCertsFromPEM(data[2]) {
			return nil, fmt.Errorf("%s contains no certificate", s.files.CA)
		}
	}
	return p, nil
}

// parseWhole is parse for files that may be half written. The parsers of PEM skip an unfinished block.
func (s *Source) parseWhole(data [3][]byte) (*pair, error) {
	for i, name := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		block, rest := pem.Decode(data[i])
		for block != nil {
			block, rest = pem.Decode(rest)
		}
		if bytes.HasPrefix(rest, []byte("-")) || bytes.Contains(rest, []byte("\n-")) {
			return nil, fmt.Errorf("%s ends in the middle of a certificate or key", name)
		}
	}
	return s.parse(data)
}

// current returns what is in the files, or the last that could be used.
func (s *Source) current() *pair {
	seen, err := s.read()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		if sameFiles(seen, s.seen) {
			return s.now
		}
		s.seen = seen
		var p *pair
		if p, err = s.parseWhole(seen); err == nil {
			s.now, s.said = p, ""
			s.logger.Info("using new certificates", "cert", s.files.Cert)
			return p
		}
	}
	if text := err.Error(); text != s.said {
		s.said = text
		s.logger.Warn("cannot use the new certificates; the old ones stay in use", "err", err)
	}
	return s.now
}

// Leaf returns the certificate that is in use.
func (s *Source) Leaf() (*x509.Certificate, error) {
	return x509.ParseCertificate(s.current().cert.Certificate[0])
}

// Verify returns why a peer that trusts the same authorities would reject the certificate for a use. It judges by a time
// at which the certificate is valid, and so says nothing of its expiry.
func (s *Source) Verify(use x509.ExtKeyUsage) error {
	p := s.current()
	o := x509.VerifyOptions{Roots: p.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{use}, CurrentTime: p.firstToExpire.NotAfter}
	var leaf *x509.Certificate
	for _, der := range slices.Backward(p.cert.Certificate) {
		var err error
		if leaf, err = x509.ParseCertificate(der); err != nil {
			return err
		}
		o.Intermediates.AddCert(leaf)
	}
	_, err := leaf.Verify(o)
	return err
}

// FirstToExpire returns the certificate whose end makes the files unusable: one of the chain, or the authority that lasts
// longest, since an old one may stay in the file while it is being replaced. The Source must have a certificate.
func (s *Source) FirstToExpire() *x509.Certificate { return s.current().firstToExpire }

func firstToExpire(chain, authorities []byte) *x509.Certificate {
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	needed := parseAll(chain)
	if all := parseAll(authorities); len(all) > 0 {
		needed = append(needed, slices.MaxFunc(all, byEnd))
	}
	if len(needed) == 0 {
		return nil
	}
	return slices.MinFunc(needed, byEnd)
}

// parseAll skips what is not a certificate, as crypto/tls does.
func parseAll(data []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}

func sameFiles(a, b [3][]byte) bool {
	return bytes.Equal(a[0], b[0]) && bytes.Equal(a[1], b[1]) && bytes.Equal(a[2], b[2])
}

// ServerOptions configure Server.
type ServerOptions struct {
	// MinVersion is the oldest version of TLS, such as tls.VersionTLS12. Required.
	MinVersion uint16
	// ClientAuth says whether clients need a certificate that the CA has signed.
	ClientAuth tls.ClientAuthType
	// Protocols returns the protocols to choose from for a client that offers some, the
	// preferred one first. Nil leaves the choice out.
	Protocols func(offered []string) []string
	// Verify looks at the client after the usual checks; nil accepts.
	Verify func(tls.ConnectionState) error
}

// Server returns the configuration of a server whose certificates these are.
func (s *Source) Server(o ServerOptions) *tls.Config {
	return &tls.Config{
		MinVersion: o.MinVersion,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			p := s.current()
			c := &tls.Config{
				MinVersion: o.MinVersion, ClientAuth: o.ClientAuth, ClientCAs: p.roots,
				Certificates: []tls.Certificate{p.cert}, VerifyConnection: o.Verify, Time: s.Time,
			}
			if o.Protocols != nil {
				c.NextProtos = o.Protocols(hello.SupportedProtos)
			}
			return c, nil
		},
	}
}

// Client returns the configuration for one connection to a server. Ask again for each, so that
// it has the certificates of the moment.
func (s *Source) Client(minVersion uint16) *tls.Config {
	p := s.current()
	config := &tls.Config{MinVersion: minVersion, RootCAs: p.roots, Time: s.Time}
	if s.files.Cert != "" {
		config.Certificates = []tls.Certificate{p.cert}
	}
	return config
}
