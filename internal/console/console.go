package console

import (
	"context"
	"crypto/rand"
	"html/template"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/session"
)

// Root is the path of the overview. All other pages are below it.
const Root = "/console/"

// Node is what the console needs from the server. Every context is that of an HTTP request, and has the caller's key or
// token, if any, in the incoming metadata "authorization" of gRPC.
type Node interface {
	// Invoke makes a unary call of the API as if it had arrived on the request's connection.
	Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error
	// Stream is like Invoke for a call with many responses. It passes each to a function, one at a time, whose error ends the call.
	Stream(ctx context.Context, method string, req proto.Message, each func(proto.Message) error) error
	// Identify returns who makes the request.
	Identify(ctx context.Context) (*access.Identity, error)
	// Audit records what the console itself has allowed or refused. who may be nil, and so may about, a request that
	// names the namespace and the queue.
	Audit(ctx context.Context, who *access.Identity, what string, about proto.Message, err error)
	// Receive holds memory for a body of n bytes while read runs. It must be called once for every request.
	Receive(ctx context.Context, n int, read func() error) error
	// Hold counts n bytes against the memory budget until release is called.
	Hold(ctx context.Context, n int) (release func(), err error)
	// Waste counts a response of n bytes that anybody can ask for, and holds back an address that asks too often.
	Waste(ctx context.Context, n int)
}

// Options of New.
type Options struct {
	Node   Node
	Logger *slog.Logger
	// Name is what the server is called on the page for signing in. It may be empty.
	Name string
	// Address is where clients reach the node, and Flags what the command line needs for that.
	Address, Flags string
	// Certified says that clients must show a certificate, and Local that the node listens only on loopback addresses.
	Certified, Local bool
	// Data and Durability tell the owner of a fresh server where its tasks are kept, and how safely.
	Data, Durability string
	// PayloadBytes is the largest payload that a form may carry.
	PayloadBytes int
	// OIDC offers to sign in with an identity provider. It may be nil.
	OIDC *OIDC
}

// Console is the handler of Root and all below it. It is safe for concurrent use.
//
// It relies on its server to refuse changes from other origins and unknown hosts.
type Console struct {
	opts      Options
	routes    map[string]route
	templates map[string]*template.Template
	assets    map[string]*asset
	secret    []byte // signs CSRF tokens and cookies
	sessions  session.Store
	streams   streams
	recent    recent
	sent      sentForms
	matches   matchCounts
	checking  sync.Mutex // held while the store is checked
	life      context.Context
	stop      context.CancelFunc
}

// New returns a console. It starts no goroutine.
func New(o Options) (*Console, error) {
	c := &Console{opts: o, routes: routes(), secret: []byte(rand.Text())}
	var err error
	if c.assets, err = loadAssets(); err != nil {
		return nil, err
	}
	if c.templates, err = c.parseTemplates(); err != nil {
		return nil, err
	}
	c.life, c.stop = context.WithCancel(context.Background())
	return c, nil
}

// Close ends the streams of open pages, which would keep a server from stopping.
func (c *Console) Close() { c.stop() }

func (c *Console) ServeHTTP(w http.ResponseWriter, hr *http.Request) {
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	path, below := strings.CutPrefix(hr.URL.Path, Root)
	if !below {
		http.Redirect(w, hr, Root, http.StatusSeeOther)
		return
	}
	if name, ok := strings.CutPrefix(path, "static/"); ok {
		c.serveAsset(w, hr, name)
		return
	}
	path, live := strings.CutPrefix(path, "live/")
	r := c.newRequest(w, hr, path)
	defer r.release()
	if live {
		r.stream()
		return
	}
	r.respond(r.serve())
}
