package node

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
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// transport secures the connections between nodes with mutual TLS, or leaves them unencrypted.
type transport struct {
	source *certs.Source // nil in the clear, as is server
	server *tls.Config
	serve  []grpc.ServerOption
	dial   []grpc.DialOption
	creds  credentials.TransportCredentials // those in dial
	secure bool
	// connect is nil if the machine's dialer will do.
	connect func(ctx context.Context, address string) (net.Conn, error)
}

// through returns the transport with another way to make connections.
func (t transport) through(connect func(ctx context.Context, address string) (net.Conn, error)) transport {
	t.connect = connect
	t.dial = slices.Concat(t.dial, []grpc.DialOption{grpc.WithContextDialer(connect)})
	return t
}

// stream returns a client for the partitions of another node. watch wraps its sockets, unless it is nil.
func (t transport) stream(address string, watch func(net.Conn) net.Conn) *link.Client {
	plain := link.TCP(address)
	if t.connect != nil {
		plain = func(ctx context.Context) (net.Conn, error) { return t.connect(ctx, address) }
	}
	var dial link.Dialer = func(ctx context.Context) (net.Conn, error) {
		conn, err := plain(ctx)
		if err != nil || watch == nil {
			return conn, err
		}
		return watch(conn), nil
	}
	if t.secure {
		dial = link.Secure(address, nodeCreds(t.source), dial)
	}
	return gateway.NewPeerStream(dial)
}

// newTransport reads the certificates, if there are any.
func newTransport(c certs.Files, roles []string, clock *clustertime.Clock, logger *slog.Logger) (transport, error) {
	if c == (certs.Files{}) {
		creds := insecure.NewCredentials()
		return transport{creds: creds, dial: []grpc.DialOption{grpc.WithTransportCredentials(creds)}}, nil
	}
	source, err := certs.Open(c, logger)
	if err != nil {
		return transport{}, fmt.Errorf("cluster.tls: %w", err)
	}
	source.Time = clock.Now
	own, err := source.Leaf()
	if err != nil {
		return transport{}, fmt.Errorf("cluster.tls: %w", err)
	}
	for _, role := range roles {
		if !slices.Contains(certs.Roles(own), role) {
			return transport{}, fmt.Errorf("cluster.tls: %s does not have the %s role; it needs the URI %s, which \"switchyard cert node\" adds", c.Cert, role, certs.NodeURI(roles...))
		}
	}
	server := source.Server(certs.ServerOptions{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequireAndVerifyClientCert,
		Protocols:  func([]string) []string { return []string{link.ALPN, "h2"} },
		Verify:     verifyNode,
	})
	return transport{
		source: source,
		server: server,
		serve:  []grpc.ServerOption{grpc.Creds(gateway.Credentials()), grpc.InTapHandle(checkRole)},
		dial:   []grpc.DialOption{grpc.WithTransportCredentials(nodeCreds(source))},
		creds:  nodeCreds(source),
		secure: true,
	}, nil
}

// verifyNode refuses certificates of clients, which the same authority may have signed.
func verifyNode(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 || certs.Roles(s.PeerCertificates[0]) == nil {
		return errors.New("not a node certificate: it has no roles")
	}
	return nil
}

// checkRole lets only storage nodes replicate the log and transfer buckets.
func checkRole(ctx context.Context, call *tap.Info) (context.Context, error) {
	service, _, _ := strings.Cut(strings.TrimPrefix(call.FullMethodName, "/"), "/")
	if service != v1.RaftService_ServiceDesc.ServiceName && service != v1.TransferService_ServiceDesc.ServiceName {
		return ctx, nil
	}
	if c := gateway.OriginOf(ctx).Certificate; c != nil && slices.Contains(certs.Roles(c), membership.Storage.String()) {
		return ctx, nil
	}
	return ctx, reason.New(codes.PermissionDenied, reason.AccessDenied, nil, "the certificate does not have the storage role")
}

// nodeCreds dial other nodes with the certificates that the files have at that moment.
func nodeCreds(source *certs.Source) certs.Credentials {
	return func() *tls.Config {
		config := source.Client(tls.VersionTLS13)
		config.VerifyConnection = verifyNode
		return config
	}
}
