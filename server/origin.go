package server

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"google.golang.org/grpc/peer"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/budget"
	"github.com/switchyard-dev/switchyard/internal/port"
)

// origin is the connection on which a call arrived. All protocols put it into the context as gRPC
// does, so that the gate has one way to find it.
type origin struct {
	conn          net.Conn
	listener      *listener
	local, remote netip.AddrPort
	encrypted     bool
	life          context.Context                 // ends with the connection
	certificate   *x509.Certificate               // the client's, if it has shown a valid one
	certified     atomic.Pointer[access.Identity] // its owner, from the first call on

	account   *budget.Account
	streaming atomic.Int32 // streaming calls in progress
	bodyBytes atomic.Int64 // of the HTTP request in progress
	writer    answerWriter // of that request, and only for its goroutine
}

// AuthType implements credentials.AuthInfo.
func (*origin) AuthType() string { return "switchyard" }

// unknownOrigin has no privileges.
var unknownOrigin = &origin{listener: &listener{}}

func newOrigin(c net.Conn) *origin {
	p, ok := c.(*port.Conn)
	if !ok {
		return unknownOrigin
	}
	o := &origin{conn: c, listener: p.Tag().(*listener), encrypted: p.TLS() != nil, account: p.Account(), life: p.Life()}
	if o.encrypted && len(p.TLS().VerifiedChains) > 0 {
		o.certificate = p.TLS().PeerCertificates[0]
	}
	// The addresses of TCP connections always parse.
	o.local, _ = netip.ParseAddrPort(c.LocalAddr().String())
	o.remote, _ = netip.ParseAddrPort(c.RemoteAddr().String())
	return o
}

func withOrigin(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr(), AuthInfo: newOrigin(c)})
}

func originOf(ctx context.Context) *origin {
	if p, ok := peer.FromContext(ctx); ok {
		if o, ok := p.AuthInfo.(*origin); ok {
			return o
		}
	}
	return unknownOrigin
}

// stranger reports whether the connection has no owner yet.
func (o *origin) stranger() bool {
	c, ok := o.conn.(*port.Conn)
	return ok && c.Stranger()
}

// trust makes the first caller that is let in the owner of the connection. At the admin address, only operators count.
func (o *origin) trust(id *access.Identity) {
	if !o.stranger() || o.listener.reserved && !id.Has(access.Operate) {
		return
	}
	owner := string(id.Credential) + " " + id.KeyID + " " + id.Name
	if id == access.Everybody {
		owner = o.remote.Addr().String()
	}
	o.conn.(*port.Conn).Trust(owner)
}

// sameMachine reports whether the caller runs on this machine.
func (o *origin) sameMachine() bool {
	return o.remote.IsValid() && (o.remote.Addr().IsLoopback() || o.remote.Addr() == o.local.Addr())
}
