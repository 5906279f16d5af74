package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"slices"
	"time"
)

// Authority signs certificates.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// PEM is a certificate and its private key, each as a PEM file has them.
type PEM struct{ Cert, Key []byte }

// early is how long before they are made certificates are valid, for clocks that are slow.
const early = 5 * time.Minute

// NewAuthority makes an authority whose certificate is valid from now for the given duration.
func NewAuthority(name string, now time.Time, valid time.Duration) (PEM, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-early),
		NotAfter:              now.Add(valid),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true, // it signs nodes and clients, no further authorities
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	return sign(template, nil)
}

// OpenAuthority reads an authority that NewAuthority made. certFile may have other authorities too, as it does while
// one replaces another.
func OpenAuthority(certFile, keyFile string) (*Authority, error) {
	certPEM, err := os.ReadFile(certFile)
	if err != nil {
		return nil, err
	}
	keyPEM, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, err
	}
	return parseAuthority(certPEM, keyPEM, certFile, keyFile)
}

// Authority returns the authority that NewAuthority has made.
func (p PEM) Authority() (*Authority, error) {
	return parseAuthority(p.Cert, p.Key, "the certificate", "the key")
}

func parseAuthority(certPEM, keyPEM []byte, certFile, keyFile string) (*Authority, error) {
	all := parseAll(certPEM)
	if len(all) == 0 {
		return nil, fmt.Errorf("%s contains no certificate", certFile)
	}
	if all = slices.DeleteFunc(all, func(c *x509.Certificate) bool { return !c.IsCA }); len(all) == 0 {
		return nil, fmt.Errorf("%s is not the certificate of an authority", certFile)
	}
	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return nil, fmt.Errorf("%s contains no key", keyFile)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keyFile, err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	for _, cert := range all {
		if ok && key.PublicKey.Equal(cert.PublicKey) {
			return &Authority{cert: cert, key: key}, nil
		}
	}
	return nil, fmt.Errorf("%s is not the key of %s", keyFile, certFile)
}

// Cert returns the authority's certificate as a PEM file has it.
func (a *Authority) Cert() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw})
}

// Expires returns when the authority expires, and with it all that it has signed.
func (a *Authority) Expires() time.Time { return a.cert.NotAfter }

// Request says what a certificate is for.
type Request struct {
	// Name is whom it names: the common name.
	Name string
	// Hosts are the names and IP addresses at which a server is reached. Without them the
	// certificate is for clients only.
	Hosts []string
	// URI is a further name, which has priority over Name for those who know it. It can be
	// empty.
	URI string
	// Valid is how long the certificate is valid. It ends with the authority's at the latest.
	Valid time.Duration
}

// Issue signs a new certificate.
func (a *Authority) Issue(r Request, now time.Time) (PEM, error) {
	if r.Name == "" {
		return PEM{}, errors.New("the certificate has no name")
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: r.Name},
		NotBefore:   now.Add(-early),
		NotAfter:    now.Add(r.Valid),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if template.NotAfter.After(a.cert.NotAfter) {
		template.NotAfter = a.cert.NotAfter
	}
	if len(r.Hosts) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, h := range r.Hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	if r.URI != "" {
		u, err := url.Parse(r.URI)
		if err != nil {
			return PEM{}, err
		}
		template.URIs = []*url.URL{u}
	}
	return sign(template, a)
}

// sign makes a key and a certificate for it, signed by a or, without one, by itself.
func sign(template *x509.Certificate, a *Authority) (PEM, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return PEM{}, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)); err != nil {
		return PEM{}, err
	}
	if a == nil {
		a = &Authority{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return PEM{}, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return PEM{}, err
	}
	return PEM{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}, nil
}
