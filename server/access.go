package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// gate lets calls in by their API keys. The frontend asks it for the calls that concern queues;
// all others pass through admit.
type gate struct {
	keys         *keys.Service // nil lets everybody in
	adminAddress string
}

// open reports whether the node knows that there are no credentials.
func (g gate) open() bool {
	if g.keys == nil {
		return true
	}
	d := g.keys.Directory()
	return d != nil && d.Open()
}

// closed reports whether the node knows that every call needs credentials. Until it has read the
// keys, it is neither open nor closed.
func (g gate) closed() bool { return g.keys != nil && g.keys.Directory() != nil && !g.open() }

var errNoCredentials = reason.New(codes.Unauthenticated, reason.Unauthenticated, nil,
	"this address needs an API key, but there is none yet; create the first one on the node's machine")

// adminOnly returns an error unless a call arrived at the admin address.
func (g gate) adminOnly(ctx context.Context) error {
	from := originOf(ctx)
	if from.listener.admin {
		return nil
	}
	var meta map[string]string
	if from.sameMachine() {
		meta = map[string]string{"address": from.local.String(), "admin_address": g.adminAddress}
	}
	return reason.New(codes.PermissionDenied, reason.AdminOnly, meta, "this is served only on the node's admin address (the setting admin.listen)")
}

// keysWait bounds how long a call waits until the node knows the API keys.
const keysWait = time.Second

var errKeysUnknown = reason.New(codes.Unavailable, reason.NotReady, nil,
	"this node does not know the API keys yet, because it has not reached the store")

// identify returns who makes a call. All protocols put the key into the metadata of gRPC.
func (g gate) identify(ctx context.Context) (*access.Identity, error) {
	if g.keys == nil {
		return access.Everybody, nil
	}
	d := g.keys.Directory()
	if d == nil {
		// The node has just started. It knows the keys as soon as it reaches the store, which the call needs anyway.
		wait, cancel := context.WithTimeout(ctx, keysWait)
		defer cancel()
		if d = g.keys.Wait(wait); d == nil {
			return nil, errKeysUnknown
		}
	}
	if d.Open() {
		if !originOf(ctx).listener.anonymous {
			return nil, errNoCredentials
		}
		return access.Everybody, nil
	}
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(values) == 0 {
		return nil, reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "this server needs an API key")
	}
	scheme, key, _ := strings.Cut(values[0], " ")
	if !strings.EqualFold(scheme, "bearer") {
		return nil, reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the authorization header must be: Bearer KEY")
	}
	id := d.ByKey(strings.TrimSpace(key))
	if id == nil {
		return nil, reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the API key is not valid: it is mistyped, revoked or expired")
	}
	return id, nil
}

// admit returns why a call to the cluster may not be made, or nil.
func (g gate) admit(ctx context.Context, right access.Right) error {
	if err := g.adminOnly(ctx); err != nil {
		return err
	}
	return g.authorize(ctx, right)
}

// authorize returns an error unless the caller has a right to the cluster.
func (g gate) authorize(ctx context.Context, right access.Right) error {
	if from := originOf(ctx); g.keys != nil && g.keys.Directory() == nil && from.listener.anonymous && from.sameMachine() {
		// Somebody has to create the store before there can be keys. Who is on this machine already
		// could do more harm than that.
		return nil
	}
	id, err := g.identify(ctx)
	if errors.Is(err, errKeysUnknown) {
		return reason.New(codes.Unavailable, reason.NotReady, nil,
			"this node has not reached the store yet, so it takes operators' commands only from its own machine, or with the key of access.root_key_file")
	}
	if err != nil {
		return err
	}
	if !id.Has(right) {
		return reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": right.String()},
			"the API key %q does not have the right %q", id.Name, right)
	}
	return nil
}

// admission returns the right that a method needs before its handler runs, by its full name,
// "/service/method". The frontend checks its own methods, and health checks are for everybody.
func admission(method string) (right access.Right, needed bool) {
	need, ok := access.Needs[method]
	switch {
	case ok && need.Scope == access.ToCluster:
		return need.Right, true
	case ok, strings.HasPrefix(method, "/grpc.health."):
		return 0, false
	}
	return access.Operate, true // reflection
}

// stream admits calls of streaming methods.
func (g gate) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if right, needed := admission(info.FullMethod); needed {
		if err := g.admit(stream.Context(), right); err != nil {
			return err
		}
	}
	return handler(srv, stream)
}

// register makes r serve the keys, if there are any.
func (g gate) register(r grpc.ServiceRegistrar) {
	if g.keys != nil {
		v1.RegisterAccessServiceServer(r, g.keys)
	}
}

// rootKey reads the file of access.root_key_file.
func rootKey(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("access.root_key_file: %w", err)
	}
	key := strings.TrimSpace(string(data))
	if _, err := access.ParseKey(key); err != nil {
		return "", fmt.Errorf("access.root_key_file: %s: %w; make one with: switchyard access key new", file, err)
	}
	return key, nil
}

// accessFile has the API keys that the node knew last, in the data directory.
const accessFile = "access-keys"

// followedKeys are the API keys, which a goroutine reads again and again.
type followedKeys struct {
	*keys.Service
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// openKeys makes the service of the API keys.
func openKeys(c Config, r *router.Router, logger *slog.Logger) (*followedKeys, error) {
	root, err := rootKey(c.Access.RootKeyFile)
	if err != nil {
		return nil, err
	}
	o := keys.Options{Router: r, Root: root, Logger: logger}
	if !c.Memory && c.has(RoleStorage) { // the other nodes need no data directory
		o.File = filepath.Join(c.DataDir, accessFile)
	}
	s, err := keys.New(o)
	if err != nil {
		return nil, err
	}
	return &followedKeys{Service: s, cancel: func() {}}, nil
}

// follow reads the keys until stop is called.
func (f *followedKeys) follow() {
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.running.Go(func() { f.Follow(ctx) })
}

func (f *followedKeys) stop() {
	f.cancel()
	f.running.Wait()
}
