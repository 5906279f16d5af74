package server

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// publicTLS returns the TLS configuration for clients, or nil without TLS. verify sees each handshake.
func publicTLS(c TLSConfig, optional bool, verify func(tls.ConnectionState) error, clock *clustertime.Clock, logger *slog.Logger) (*tls.Config, error) {
	if c == (TLSConfig{}) {
		return nil, nil
	}
	source, err := certs.Open(certs.Files{Cert: c.Cert, Key: c.Key, CA: c.CA}, logger)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	source.Time = clock.Now
	auth := tls.NoClientCert
	if c.CA != "" {
		auth = tls.RequireAndVerifyClientCert
		if optional {
			auth = tls.VerifyClientCertIfGiven
		}
	}
	return source.Server(certs.ServerOptions{MinVersion: tls.VersionTLS12, ClientAuth: auth, Protocols: protocolsFor, Verify: verify}), nil
}

// protocolsFor selects the ALPN protocols for a client. One that offers HTTP/1.1 may want the HTTP API, which has no
// HTTP/2. If it is a proxy with a gRPC call, gateway.WithGRPC serves that too.
func protocolsFor(offered []string) []string {
	if slices.Contains(offered, "http/1.1") {
		return []string{"http/1.1"}
	}
	return []string{link.ALPN, "h2"}
}
