package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/session"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	defaultNamespace = "default"
	// pageTime and changeTime limit the calls of a page and of a change.
	pageTime   = 15 * time.Second
	changeTime = 5 * time.Minute
	// pageBytes is the memory for making a page, without the responses of its calls.
	pageBytes = 1 << 20
	// formBytes limits a form without its payload, and formFields the fields of a form.
	formBytes  = 64 << 10
	formFields = 1000
)

// request is one request of a browser, or one refresh of an open page. Templates can use what it exports.
type request struct {
	// Who is signed in. It is nil only on public routes.
	Who *access.Identity
	// Namespace is the one that the page is about.
	Namespace string
	// Now is in the user's time zone.
	Now time.Time
	// Path is the route, such as "queues".
	Path string
	// Query has the parameters of the URL, and Form the fields of a post.
	Query, Form url.Values

	// The services take ctx, which carries the caller's credential. They are safe for concurrent use.
	ctx        context.Context
	tasks      v1.TaskServiceClient
	steps      v1.StepServiceClient
	server     v1.ServerServiceClient
	queues     v1.QueueServiceClient
	schedules  v1.ScheduleServiceClient
	namespaces v1.NamespaceServiceClient
	cluster    v1.ClusterServiceClient
	keys       v1.AccessServiceClient
	// live says that this refreshes an open page.
	live bool
	// queuesLevel is the level of the worst queue, if the page has found that out. It spares the frame a call.
	queuesLevel string

	console *Console
	route   route
	http    *http.Request
	writer  http.ResponseWriter
	session *session.Session // nil if the caller needs none
	// badQuery is set if Query lacks a part of the URL. Without one of its conditions, a change would reach further.
	badQuery error
	// salt makes the CSRF token differ between pages, so that their compressed sizes do not give it away.
	salt string
	// changing says that a call has been made that does more than read.
	changing atomic.Bool
	// repeated says that an earlier post of the same form has made its change, or may have.
	repeated bool

	mu   sync.Mutex
	held []func() // called when the request ends
}

func (c *Console) newRequest(w http.ResponseWriter, hr *http.Request, path string) *request {
	r := &request{console: c, route: c.routes[path], http: hr, writer: w, ctx: hr.Context(), Path: path}
	var err error
	if r.Query, err = url.ParseQuery(hr.URL.RawQuery); err != nil {
		r.badQuery = invalid("part of the URL is invalid; write a semicolon as %%3B, and a percent sign as %%25")
	}
	east, _ := strconv.Atoi(r.cookie(zoneCookie))
	r.Now = c.opts.Clock.Now().In(show.Zone(east))
	conn := calls{r}
	r.tasks, r.queues, r.schedules = v1.NewTaskServiceClient(conn), v1.NewQueueServiceClient(conn), v1.NewScheduleServiceClient(conn)
	r.namespaces, r.cluster, r.keys = v1.NewNamespaceServiceClient(conn), v1.NewClusterServiceClient(conn), v1.NewAccessServiceClient(conn)
	r.steps = v1.NewStepServiceClient(conn)
	r.server = v1.NewServerServiceClient(conn)
	return r
}

// serve admits the request and runs its handler.
func (r *request) serve() (*view, error) {
	handle, limit := r.route.get, pageTime
	if r.posted() {
		if handle, limit = r.route.setCookies, changeTime; r.route.post != nil {
			handle = (*request).answer
		} else if r.route.read != nil {
			handle = r.route.read
		}
	} else if m := r.http.Method; m != http.MethodGet && m != http.MethodHead {
		handle = nil
	}
	// Unauthenticated clients are rejected before their bodies are read.
	var unauthenticated error
	if !r.route.public {
		unauthenticated = r.identify()
	}
	// A wrong address comes first, because signing in would lead back to the part of it that can be read.
	if err := cmp.Or(r.badQuery, unauthenticated); err != nil {
		return nil, err
	}
	if err := r.readForm(); err != nil {
		return nil, err
	}
	if handle == nil {
		return nil, reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "the console has no such page")
	}
	salt, _, _ := strings.Cut(r.Form.Get("csrf"), ".")
	if r.posted() && !r.route.public && !hmac.Equal([]byte(r.Form.Get("csrf")), []byte(r.token(salt))) {
		r.auditRefusal("", errStaleForm)
		return nil, errStaleForm
	}
	return r.run(handle, limit)
}

var errStaleForm = reason.New(codes.PermissionDenied, reason.AccessDenied, nil,
	"the form is from an earlier session or from another site; go back, reload the page and submit it again")

// run runs a handler within the memory budget and a time limit.
func (r *request) run(handle handler, limit time.Duration) (*view, error) {
	if err := r.hold(pageBytes); err != nil {
		return nil, err
	}
	var cancel context.CancelFunc
	r.ctx, cancel = context.WithTimeout(r.ctx, limit)
	r.atEnd(cancel)
	return handle(r)
}

func (r *request) posted() bool { return r.http.Method == http.MethodPost }

// identify finds out who makes the request. A session only remembers a credential, which the node checks every time.
func (r *request) identify() error {
	id := r.cookie(sessionCookie)
	if r.session = r.console.sessions.Find(id); r.session != nil {
		r.ctx = withCredential(r.ctx, r.session.Credential)
	}
	who, err := r.console.opts.Node.Identify(r.ctx)
	if err != nil {
		if r.session != nil && reason.Of(err) == reason.Unauthenticated {
			r.console.sessions.End(id)
		}
		return err
	}
	r.Who = who
	r.Namespace = cmp.Or(r.Query.Get("ns"), r.homeNamespace())
	return nil
}

func withCredential(ctx context.Context, credential string) context.Context {
	return metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", "Bearer "+credential))
}

// homeNamespace returns the namespace of a URL that names none.
func (r *request) homeNamespace() string {
	if r.Who != nil && !r.Who.MaySome(access.Read, defaultNamespace) {
		for _, g := range r.Who.Grants {
			if g.Rights&access.Read != 0 {
				return g.Namespace
			}
		}
	}
	return defaultNamespace
}

// readForm reads the body of a post within the limits and the memory budget.
func (r *request) readForm() error {
	size, limit := r.http.ContentLength, int64(formBytes)
	if r.Who != nil && r.Who.MaySome(access.Add, r.Namespace) {
		limit += 3 * int64(r.console.opts.PayloadBytes) // A form can take three characters for a byte.
	}
	if size < 0 || size > limit {
		return reason.New(codes.InvalidArgument, reason.RequestTooLarge, nil, "a form must declare its length, and may have %d bytes", limit)
	}
	var body []byte
	err := r.console.opts.Node.Receive(r.ctx, int(size), func() error {
		body = make([]byte, size)
		if _, err := io.ReadFull(r.http.Body, body); err != nil {
			return invalid("the form did not arrive: %v", err)
		}
		return nil
	})
	if err == nil {
		err = r.hold(3 * len(body))
	}
	if err != nil {
		return err
	}
	text := string(body)
	if strings.Count(text, "&") >= formFields {
		return invalid("a form may have %d fields", formFields)
	}
	if r.Form, err = url.ParseQuery(text); err != nil {
		return invalid("the form cannot be read")
	}
	return nil
}

// invalid returns the error for something that the user has entered.
func invalid(format string, args ...any) error {
	return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "%s", fmt.Sprintf(format, args...))
}

// hold counts n bytes against the memory budget until the request ends.
func (r *request) hold(n int) error {
	release, err := r.console.opts.Node.Hold(r.http.Context(), n)
	if err == nil {
		r.atEnd(release)
	}
	return err
}

func (r *request) atEnd(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held = append(r.held, f)
}

func (r *request) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.held {
		f()
	}
	r.held = nil
}

// sign returns a code that only this process can compute for a purpose and a text.
func (c *Console) sign(purpose, text string) string {
	mac := hmac.New(sha256.New, c.secret)
	mac.Write([]byte(purpose + "\x00" + text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// owner is what all requests of an identity have in common.
func owner(id *access.Identity) string { return string(id.Credential) + " " + id.KeyID + " " + id.Name }

// token returns the CSRF token. Callers without a session have one too, since a browser shows a certificate by itself.
func (r *request) token(salt string) string {
	return salt + "." + r.console.sign("csrf", fmt.Sprintf("%q %q %q", salt, r.cookie(sessionCookie), owner(r.Who)))
}

// CSRF returns the hidden field that every form with the method post needs.
func (r *request) CSRF() template.HTML {
	return template.HTML(`<input type="hidden" name="csrf" value="` + r.token(r.salt) + `">`)
}

// InNamespace returns the hidden field that keeps a form with the method get in the namespace.
func (r *request) InNamespace() template.HTML {
	if !r.namesNamespace() {
		return ""
	}
	return template.HTML(`<input type="hidden" name="ns" value="` + template.HTMLEscapeString(show.Plain(r.Namespace)) + `">`)
}

func (r *request) namesNamespace() bool {
	return r.Namespace != "" && (r.Namespace != defaultNamespace || r.homeNamespace() != defaultNamespace)
}

// URL returns the address of a route in the namespace, with pairs of names and values. Empty values are left out.
func (r *request) URL(path string, pairs ...string) string {
	query := url.Values{}
	if r.namesNamespace() {
		query.Set("ns", r.Namespace)
	}
	return address(path, query, pairs)
}

// Here returns the address of this page with some parameters replaced. An empty value removes one.
func (r *request) Here(pairs ...string) string {
	if r.badQuery != nil {
		return Root
	}
	return address(r.Path, r.http.URL.Query(), pairs)
}

// Revisit returns an address that leads back to this page, or to the overview if only a post can lead here.
func (r *request) Revisit() string {
	if r.route.get == nil {
		return r.URL("")
	}
	return r.Here()
}

func address(path string, query url.Values, pairs []string) string {
	for i := 0; i+1 < len(pairs); i += 2 {
		if query.Set(pairs[i], pairs[i+1]); pairs[i+1] == "" {
			query.Del(pairs[i])
		}
	}
	if len(query) == 0 {
		return Root + path
	}
	return Root + path + "?" + query.Encode()
}

// May reports whether the caller has a right, by its name: on the cluster, on the given queue of the namespace, or
// else on any of its queues. It only decides what is offered. The calls check for themselves.
func (r *request) May(right string, queue ...string) bool {
	need, err := access.ParseRight(right)
	switch {
	case err != nil:
		panic("console: " + err.Error())
	case r.Who == nil:
		return false
	case need == access.Operate || need == access.Admin:
		return r.Who.Has(need)
	case len(queue) > 0:
		return r.Who.May(need, r.Namespace, queue[0])
	}
	return r.Who.MaySome(need, r.Namespace)
}

// Time writes a time.Time or a Timestamp like show.Time, and a dash for none.
func (r *request) Time(t any) template.HTML { return r.writeTime(t, show.Time) }

// Clock writes a time.Time or a Timestamp like show.Clock, and a dash for none.
func (r *request) Clock(t any) template.HTML { return r.writeTime(t, show.Clock) }

func (r *request) writeTime(t any, write func(t, now time.Time) template.HTML) template.HTML {
	if stamp, _ := t.(*timestamppb.Timestamp); stamp != nil {
		t = stamp.AsTime()
	}
	if at, _ := t.(time.Time); !at.IsZero() {
		return write(at, r.Now)
	}
	return "–"
}
