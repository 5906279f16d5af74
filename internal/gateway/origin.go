package gateway

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// Listener is an address on which the node serves clients or operators. It is the Tag of its port.
type Listener struct {
	net.Listener
	Admin     bool // It serves operators' calls.
	Reserved  bool // It serves only operators, and has resources that clients cannot use up.
	Console   bool // It serves only the console, and also has its own resources.
	Anonymous bool // It needs no credentials as long as none exist.
	// Refused, if set, sees each call whose credential is refused before the request is read.
	Refused func(context.Context)
}

// Origin is the connection on which a call arrived. All protocols put it into the context as gRPC
// does, so that the gate has one way to find it.
type Origin struct {
	Conn          net.Conn
	Listener      *Listener
	local, remote netip.AddrPort
	encrypted     bool
	Life          context.Context                 // ends with the connection
	Certificate   *x509.Certificate               // the client's, if it has shown a valid one
	certified     atomic.Pointer[access.Identity] // its owner, from the first call on

	Account   *budget.Account
	streaming atomic.Int32 // streaming calls in progress
	bodyBytes atomic.Int64 // of the HTTP request in progress
	writer    answerWriter // of that request, and only for its goroutine
}

func (*Origin) AuthType() string { return "switchyard" }

// unknownOrigin has no privileges.
var unknownOrigin = &Origin{Listener: &Listener{}}

func newOrigin(c net.Conn) *Origin {
	p, ok := c.(*port.Conn)
	if !ok {
		return unknownOrigin
	}
	o := &Origin{Conn: c, Listener: p.Tag().(*Listener), encrypted: p.TLS() != nil, Account: p.Account(), Life: p.Life()}
	if o.encrypted && len(p.TLS().VerifiedChains) > 0 {
		o.Certificate = p.TLS().PeerCertificates[0]
	}
	// The addresses of TCP connections always parse.
	o.local, _ = netip.ParseAddrPort(c.LocalAddr().String())
	o.remote, _ = netip.ParseAddrPort(c.RemoteAddr().String())
	return o
}

func withOrigin(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr(), AuthInfo: newOrigin(c)})
}

// OriginOf returns the connection of a call.
func OriginOf(ctx context.Context) *Origin {
	if p, ok := peer.FromContext(ctx); ok {
		if o, ok := p.AuthInfo.(*Origin); ok {
			return o
		}
	}
	return unknownOrigin
}

// unauthenticated reports whether the connection has no owner yet.
func (o *Origin) unauthenticated() bool {
	c, ok := o.Conn.(*port.Conn)
	return ok && c.Unauthenticated()
}

// trust assigns the connection to its first authenticated caller. At the admin address, only operators count.
func (o *Origin) trust(id *access.Identity) {
	if !o.unauthenticated() || o.Listener.Reserved && !id.Has(access.Operate) {
		return
	}
	owner := string(id.Credential) + " " + id.KeyID + " " + id.Name
	if id == access.Everybody {
		owner = o.remote.Addr().String()
	}
	o.Conn.(*port.Conn).Trust(owner)
}

// sameMachine reports whether the caller runs on this machine.
func (o *Origin) sameMachine() bool {
	return o.remote.IsValid() && (o.remote.Addr().IsLoopback() || o.remote.Addr() == o.local.Addr())
}

// portCreds are the gRPC server's credentials for connections whose handshake the port has
// done. They tell the handlers about it.
type portCreds struct {
	credentials.TransportCredentials
}

func (s portCreds) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, newOrigin(c), nil
}

func (s portCreds) Clone() credentials.TransportCredentials {
	return portCreds{s.TransportCredentials.Clone()}
}

// Credentials returns the gRPC credentials for the connections of a port.
func Credentials() credentials.TransportCredentials { return portCreds{insecure.NewCredentials()} }
