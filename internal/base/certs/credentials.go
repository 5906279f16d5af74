package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
)

// Credentials are gRPC credentials that ask for a configuration at each handshake. gRPC's own keep the one that they were made with.
type Credentials func() *tls.Config

func (f Credentials) now() credentials.TransportCredentials { return credentials.NewTLS(f()) }

func (f Credentials) ClientHandshake(ctx context.Context, authority string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return f.now().ClientHandshake(ctx, authority, c)
}

func (f Credentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return f.now().ServerHandshake(c)
}

func (f Credentials) Info() credentials.ProtocolInfo {
	return f.now().Info()
}

func (f Credentials) Clone() credentials.TransportCredentials { return f }

func (f Credentials) OverrideServerName(string) error {
	return errors.New("certs: set ServerName in the TLS configuration instead")
}
