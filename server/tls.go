package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/tap"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/certs"
	"github.com/switchyard-dev/switchyard/internal/link"
)

// publicTLS has the certificates for clients, nil when the address is not encrypted.
func publicTLS(c TLSConfig, optional bool, logger *slog.Logger) (*tls.Config, error) {
	if c == (TLSConfig{}) {
		return nil, nil
	}
	source, err := certs.Open(certs.Files{Cert: c.Cert, Key: c.Key, CA: c.CA}, logger)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	auth := tls.NoClientCert
	if c.CA != "" {
		auth = tls.RequireAndVerifyClientCert
		if optional {
			auth = tls.VerifyClientCertIfGiven
		}
	}
	return source.Server(certs.ServerOptions{MinVersion: tls.VersionTLS12, ClientAuth: auth, Protocols: protocolsFor}), nil
}

// protocolsFor returns what a client may speak that offers some protocols in its TLS
// handshake. A client that offers HTTP/1.1 wants the HTTP API, which has no HTTP/2: a client of gRPC
// offers HTTP/2 alone.
func protocolsFor(offered []string) []string {
	if slices.Contains(offered, "http/1.1") {
		return []string{"http/1.1"}
	}
	return []string{link.ALPN, "h2"}
}

// portCreds are the gRPC server's credentials for connections whose handshake the port has
// done. They tell the handlers about it.
type portCreds struct {
	credentials.TransportCredentials
}

func newPortCreds() portCreds { return portCreds{insecure.NewCredentials()} }

// ServerHandshake implements credentials.TransportCredentials.
func (s portCreds) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, newOrigin(c), nil
}

// Clone implements credentials.TransportCredentials.
func (s portCreds) Clone() credentials.TransportCredentials {
	return portCreds{s.TransportCredentials.Clone()}
}

// transport is how nodes speak to each other: mutual TLS, or in the clear.
type transport struct {
	source *certs.Source // nil in the clear, as is server
	server *tls.Config
	serve  []grpc.ServerOption
	dial   []grpc.DialOption
	secure bool
}

// newTransport reads the certificates, if there are any.
func newTransport(c TLSConfig, roles []string, logger *slog.Logger) (transport, error) {
	if c == (TLSConfig{}) {
		return transport{dial: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}}, nil
	}
	source, err := certs.Open(certs.Files{Cert: c.Cert, Key: c.Key, CA: c.CA}, logger)
	if err != nil {
		return transport{}, fmt.Errorf("cluster.tls: %w", err)
	}
	own, err := source.Leaf()
	if err != nil {
		return transport{}, fmt.Errorf("cluster.tls: %w", err)
	}
	for _, role := range roles {
		if !slices.Contains(certs.Roles(own), role) {
			return transport{}, fmt.Errorf("cluster.tls: %s does not name the role %s; it needs the URI %s, which \"switchyard cert node\" adds", c.Cert, role, certs.NodeURI(roles...))
		}
	}
	server := source.Server(certs.ServerOptions{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequireAndVerifyClientCert,
		Protocols:  func([]string) []string { return []string{"h2"} },
		Verify:     verifyNode,
	})
	return transport{
		source: source,
		server: server,
		serve:  []grpc.ServerOption{grpc.Creds(newPortCreds()), grpc.InTapHandle(checkRole)},
		dial:   []grpc.DialOption{grpc.WithTransportCredentials(nodeCreds(source))},
		secure: true,
	}, nil
}

// verifyNode refuses certificates of clients, which the same authority may have signed.
func verifyNode(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 || certs.Roles(s.PeerCertificates[0]) == nil {
		return errors.New("not a node certificate: it names no roles")
	}
	return nil
}

// checkRole lets only storage nodes replicate the log and transfer buckets.
func checkRole(ctx context.Context, call *tap.Info) (context.Context, error) {
	service, _, _ := strings.Cut(strings.TrimPrefix(call.FullMethodName, "/"), "/")
	if service != v1.RaftService_ServiceDesc.ServiceName && service != v1.TransferService_ServiceDesc.ServiceName {
		return ctx, nil
	}
	if c := originOf(ctx).certificate; c != nil && slices.Contains(certs.Roles(c), RoleStorage) {
		return ctx, nil
	}
	return ctx, reason.New(codes.PermissionDenied, reason.AccessDenied, nil, "the certificate does not name the role storage")
}

// nodeCreds dial other nodes with the certificates that the files have at that moment.
func nodeCreds(source *certs.Source) certs.Credentials {
	return func() *tls.Config {
		config := source.Client(tls.VersionTLS13)
		config.VerifyConnection = verifyNode
		return config
	}
}
