package server

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

func TestTLS_everyProtocolWorksEncryptedOnTheSamePort(t *testing.T) {
	files := grpctest.NewCertificates(t)
	s := start(t, newTinyCore(), func(c *Config) { c.TLS = TLSConfig{Cert: files.Cert, Key: files.Key} })
	roots := x509.NewCertPool()
	pem, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	require.True(t, roots.AppendCertsFromPEM(pem))
	config := &tls.Config{RootCAs: roots}

	// What a client offers decides what it gets.
	for _, c := range []struct {
		offers []string
		gets   string
	}{
		{[]string{"h2"}, "h2"},
		{[]string{link.ALPN, "h2"}, link.ALPN},
		{[]string{"h2", "http/1.1"}, "http/1.1"}, // curl and browsers: the HTTP API has no HTTP/2
		{nil, ""},
	} {
		offering := config.Clone()
		offering.NextProtos = c.offers
		conn, err := tls.Dial("tcp", s.Addr(), offering)
		require.NoError(t, err)
		require.Equal(t, c.gets, conn.ConnectionState().NegotiatedProtocol, "%v", c.offers)
		conn.Close()
	}

	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}
	defer browser.CloseIdleConnections()
	resp, err := browser.Get("https://" + s.Addr() + "/healthz")
	require.NoError(t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	resp.Body.Close()
	require.Equal(t, "alive\n", string(text))
}
