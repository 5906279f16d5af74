package gateway

import (
	"cmp"
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/access/tokens"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

// Gate admits calls by their credentials. The frontend asks it about calls that concern queues;
// all others pass through admit.
type Gate struct {
	Keys         *keys.Service    // nil lets everybody in
	Tokens       *tokens.Verifier // nil without an issuer
	Rules        access.Rules
	Audit        *audit.Log
	AdminAddress string
	// Clock says when certificates expire; nil for the machine's.
	Clock *clustertime.Clock
	// Restored, if set, returns an error while a restore that may bring API keys is awaited or under way.
	Restored func() error
}

// Open reports whether the node knows that there are no credentials.
func (g Gate) Open() bool {
	if g.Keys == nil {
		return true
	}
	d := g.Keys.Directory()
	return g.Rules == nil && d != nil && d.Open()
}

// closed reports whether the node knows that every call needs credentials. Until it has read the
// keys, it is neither open nor closed.
func (g Gate) closed() bool {
	return g.Rules != nil || g.Keys != nil && g.Keys.Directory() != nil && !g.Open()
}

// AdminOnly returns an error unless a call arrived at the admin address.
func (g Gate) AdminOnly(ctx context.Context) error {
	from := OriginOf(ctx)
	if from.Listener.Admin {
		return nil
	}
	var meta map[string]string
	if from.sameMachine() {
		meta = map[string]string{"address": from.local.String(), "admin_address": g.AdminAddress}
	}
	return reason.New(codes.PermissionDenied, reason.AdminOnly, meta, "this call is available only on the node's admin address (admin.listen)")
}

// keysWait bounds how long a call waits until the node knows the API keys.
const keysWait = time.Second

var errKeysUnknown = reason.New(codes.Unavailable, reason.NotReady, nil,
	"this node has not loaded the API keys yet, because it has not reached the store")

// Ready returns an error while nobody can be let in, because that depends on the API keys and they are not known.
func (g Gate) Ready() error {
	if g.Keys != nil && g.Rules == nil && g.Keys.Directory() == nil {
		return errKeysUnknown
	}
	return nil
}

// directory returns the API keys. A node that has just started knows them as soon as it reaches the
// store, which the call needs anyway.
func (g Gate) directory(ctx context.Context) (*access.Directory, error) {
	d := g.Keys.Directory()
	if d == nil {
		wait, cancel := context.WithTimeout(ctx, keysWait)
		defer cancel()
		if d = g.Keys.Wait(wait); d == nil {
			return nil, errKeysUnknown
		}
	}
	return d, nil
}

func unauthenticated(why string) error {
	return reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "%s", why)
}

// Identify returns who makes a call.
func (g Gate) Identify(ctx context.Context) (*access.Identity, error) {
	from := OriginOf(ctx)
	id, err := g.recognize(ctx, from, true)
	if audit.Refusal(err) {
		// The key may just have been created at another node. Workers give up when their key is
		// refused, so a node that cannot be sure must not say so.
		if keyID := claimedKey(ctx); keyID != "" {
			restoring := g.Restored != nil && g.Restored() != nil // before the keys are read, since it may end meanwhile
			if !g.Keys.LookFor(ctx, keyID) {
				return nil, errKeyUnconfirmed
			}
			if id, err = g.recognize(ctx, from, true); restoring && audit.Refusal(err) {
				return nil, errKeyNotRestored
			}
		}
	}
	if err == nil {
		from.trust(id)
	}
	return id, err
}

var errKeyUnconfirmed = reason.New(codes.Unavailable, reason.NotReady, nil,
	"cannot verify the API key because the store is unavailable; retry")

var errKeyNotRestored = reason.New(codes.Unavailable, reason.NotReady, nil,
	"the API key is unknown, but the node waits for a restore, which may bring it; retry, or use the root key")

// bearer returns the key or token of a call, and whether it has an authorization header at all.
// All protocols put that into the metadata of gRPC.
func bearer(ctx context.Context) (secret string, present bool) {
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(values) == 0 {
		return "", false
	}
	if scheme, rest, _ := strings.Cut(values[0], " "); strings.EqualFold(scheme, "bearer") {
		secret = strings.TrimSpace(rest)
	}
	return secret, true
}

// claimedKey returns the ID of the API key that a call carries, valid or not, or "".
func claimedKey(ctx context.Context) string {
	secret, _ := bearer(ctx)
	id, _ := access.ParseKey(secret)
	return id
}

func (g Gate) isToken(secret string) bool {
	return g.Tokens != nil && secret != "" && !strings.HasPrefix(secret, access.KeyPrefix)
}

// recognize identifies a caller by the keys that the node knows. A key or token takes precedence
// over a certificate, which may be that of a proxy. Only with fetch does it ask the issuer of a token for new keys.
func (g Gate) recognize(ctx context.Context, from *Origin, fetch bool) (*access.Identity, error) {
	if g.Keys == nil {
		return access.Everybody, nil
	}
	if g.Rules == nil {
		switch d, err := g.directory(ctx); {
		case err != nil:
			return nil, err
		case d.Open() && from.Listener.Anonymous:
			return access.Everybody, nil
		case d.Open():
			return nil, unauthenticated("this address needs an API key, but there is none yet; run on the node's machine: switchyard access bootstrap")
		}
	}
	secret, present := bearer(ctx)
	switch {
	case !present:
		return g.byCertificate(from)
	case secret == "":
		return nil, unauthenticated("the authorization header must be: Bearer KEY")
	case g.isToken(secret) && fetch:
		return g.Tokens.Identify(ctx, secret)
	case g.isToken(secret):
		return g.Tokens.IdentifyNow(ctx, secret)
	}
	complete := g.Keys.HasRead()
	d, err := g.directory(ctx)
	if err != nil {
		return nil, err
	}
	id := d.ByKey(secret)
	if id == nil && !complete {
		return nil, errKeysUnknown
	}
	if id == nil {
		return nil, unauthenticated("the API key is not valid: it is mistyped, revoked or expired")
	}
	g.Keys.Used(id.KeyID, from.remote.Addr())
	return id, nil
}

// byCertificate returns the owner of a connection's certificate.
func (g Gate) byCertificate(from *Origin) (*access.Identity, error) {
	if from.Certificate == nil || g.Rules == nil {
		return nil, unauthenticated("this server needs an API key or another credential")
	}
	id := from.certified.Load()
	if id == nil {
		name := certs.Name(from.Certificate)
		id = &access.Identity{Name: name, Credential: access.Certificate, Expires: from.Certificate.NotAfter, Grants: g.Rules.ForCertificate(name)}
		from.certified.Store(id)
	}
	if g.Clock.Now().After(id.Expires) {
		// The client probably has a renewed certificate, which it can only show in a new handshake.
		from.Conn.Close()
		return nil, reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{reason.LapsedKey: "true"}, "the certificate has expired")
	}
	return id, nil
}

// callEnded takes the outcome of a call that was admitted, and returns the error for its caller.
type callEnded func(req, resp any, err error) error

// admit checks an operator's call, and returns the function to call when it ends.
func (g Gate) admit(ctx context.Context, m *method.Method) (callEnded, error) {
	changes := m.Changes()
	if err := g.AdminOnly(ctx); err != nil {
		// The command line finds the admin address by a refused read, which is no news.
		if changes {
			g.AuditCall(ctx, nil, m.Short, nil)(err)
		}
		return nil, err
	}
	id, err := g.authorize(ctx, m)
	return func(req, resp any, err error) error {
		if changes {
			g.AuditCall(ctx, id, m.Short, auditSubject(req, resp))(err)
		} else if id == access.Everybody && g.closed() {
			// The node has learned of keys while the call waited for the store.
			_, refusal := g.authorize(ctx, m)
			return cmp.Or(refusal, err)
		}
		return err
	}, err
}

// operatorWait is longer than keysWait, because nothing retries an operator's command.
const operatorWait = 10 * time.Second

// awaitKeys holds back a call that would otherwise be let in now, and take effect once a protected store is back.
func (g Gate) awaitKeys(ctx context.Context, m *method.Method) error {
	if g.Keys == nil || g.Keys.HasRead() || g.closed() || !m.AwaitsKeys(g.Open()) {
		return nil
	}
	select {
	case <-g.Keys.FirstRead():
		return nil
	case <-ctx.Done():
	case <-time.After(operatorWait):
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil,
		"this node has not reached the store, so it cannot tell whether this command needs an API key; see: switchyard shard info; "+
			"to repair the store, use a node that has kept running or has kept its data directory, or restart this one with access.root_key_file")
}

// authorize returns the caller, and an error unless it has a right to the cluster.
func (g Gate) authorize(ctx context.Context, m *method.Method) (*access.Identity, error) {
	from := OriginOf(ctx)
	if from.Listener.Anonymous {
		if err := g.awaitKeys(ctx, m); err != nil {
			return nil, err
		}
	}
	if !g.closed() && from.Listener.Anonymous && from.sameMachine() {
		// Either there are no keys, or the call is one of those that cannot wait for them.
		from.trust(access.Everybody)
		return access.Everybody, nil
	}
	id, err := g.Identify(ctx)
	if errors.Is(err, errKeysUnknown) && !g.closed() {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil,
			"this node has not reached the store yet, so it accepts operator commands only from its own machine or with the key in access.root_key_file")
	}
	if err == nil && !id.Has(m.Right) {
		err = reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": m.Right.String()},
			"the %s %q does not have the %q right", id.Credential, id.Name, m.Right)
	}
	if audit.Refusal(err) {
		g.AuditCall(ctx, id, m.Short, nil)(err)
	}
	return id, err
}

// admission returns the row to check before a method's handler runs, by its full name. It is nil for the
// methods of the frontend and of KEDA, which the frontend checks, and for health checks, which are open to all.
func admission(name string) *method.Method {
	switch m := method.Named(name); {
	case m != nil && !m.InFrontend():
		return m
	case m != nil, isHealth(name), isScaler(name):
		return nil
	}
	return &method.Method{Short: path.Base(name), Right: access.Operate} // reflection
}

// stream admits calls of streaming methods.
func (g Gate) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	m := admission(info.FullMethod)
	// Without a service it is unknownMethod, whose answer a newer client needs in order to fall back.
	if m == nil || srv == nil {
		return handler(srv, stream)
	}
	ended, err := g.admit(stream.Context(), m)
	if err != nil {
		return err
	}
	audited := &auditedStream{ServerStream: stream}
	err = handler(srv, audited)
	return ended(audited.request, nil, err)
}
