package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

// transport returns the way to the issuer.
func (o OIDCConfig) transport() (*http.Transport, error) {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment}
	if o.CA == "" {
		return t, nil
	}
	pem, err := textfile.Read(o.CA)
	if err != nil {
		return nil, fmt.Errorf("access.oidc.ca: %w", err)
	}
	// The signing keys may be on another host, which has a public certificate.
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM([]byte(pem)) {
		return nil, fmt.Errorf("access.oidc.ca: %s contains no certificate", o.CA)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: roots}
	return t, nil
}

// keysClient returns the client that fetches the issuer's signing keys.
func (o OIDCConfig) keysClient() (*http.Client, error) {
	t, err := o.transport()
	if err != nil || o.TokenFile == "" {
		return &http.Client{Transport: t}, err
	}
	bearer := bearerTransport{t, o.TokenFile}
	_, err = bearer.token()
	return &http.Client{Transport: bearer}, err
}

// bearerTransport sends the token in a file. It reads the file each time, because Kubernetes replaces it.
type bearerTransport struct {
	*http.Transport
	file string
}

func (t bearerTransport) token() (string, error) {
	token, err := readSecret(t.file)
	if err == nil && token == "" {
		err = fmt.Errorf("%s is empty", t.file)
	}
	if err != nil {
		return "", fmt.Errorf("access.oidc.token_file: %w", err)
	}
	return token, nil
}

// RoundTrip gives the token to the issuer and to the address that it names for its keys, but never unencrypted, nor to whoever
// these redirect to.
func (t bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Response == nil && (r.URL.Scheme == "https" || IsLoopback(r.URL.Host)) {
		token, err := t.token()
		if err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return t.Transport.RoundTrip(r)
}
