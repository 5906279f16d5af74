package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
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
	// Clock is the test clock by which tasks age, or nil.
	Clock *testclock.Clock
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

// handler answers a request. An error becomes the page that explains it.
type handler func(*request) (*view, error)

// route is what a path below Root does.
type route struct {
	// tab is the path of the tab that is marked on its pages.
	tab string
	// get must change nothing.
	get handler
	// post is no handler, so that no change can get around what answer does for all of them.
	post *change
	// setCookies takes the place of post for the forms that only concern the browser and its session.
	setCookies handler
	// read takes the place of post for the forms that change no task, but whose fields must stay out of URLs.
	read handler
	// public routes need nobody to be signed in.
	public bool
}

func routes() map[string]route {
	return map[string]route{
		"login":          {get: loginPage, setCookies: signIn, public: true},
		"login/oidc":     {get: beginOIDC, public: true},
		"login/callback": {get: finishOIDC, public: true},
		"logout":         {setCookies: signOut},
		"dismiss":        {setCookies: dismissOperation},
		"theme":          {setCookies: setTheme},

		"":               {get: overviewPage},
		"start":          {get: startPage},
		"queues":         {tab: "queues", get: queuesPage},
		"queue":          {tab: "queues", get: queuePage},
		"queue/new":      {tab: "queues", get: newQueuePage, post: &change{askNewQueue, createQueue}},
		"queue/settings": {tab: "queues", get: settingsPage, post: &change{askSettings, updateQueue}},
		"queue/undo":     confirmed("queues", askUndo, undoSettings),
		"queue/pause":    confirmed("queues", askPause, pauseQueue),
		"queue/resume":   confirmed("queues", askResume, resumeQueue),
		"queue/purge":    confirmed("queues", askPurge, purgeQueue),
		"queue/delete":   confirmed("queues", askDelete, deleteQueue),

		"limits":       {tab: "queues", get: limitsPage},
		"limit":        {tab: "queues", get: limitPage},
		"limit/new":    entered("queues", askNewLimit, createLimit),
		"limit/edit":   entered("queues", askEditLimit, editLimit),
		"limit/resume": confirmed("queues", askResumeLimit, resumeLimit),
		"limit/delete": confirmed("queues", askDeleteLimit, deleteLimit),

		"tasks":          {tab: "tasks", get: tasksPage},
		"tasks/change":   taskChangeRoute(),
		"operation/stop": pressed("tasks", stopOperation),
		"task":           {tab: "tasks", get: taskPage},
		"add":            entered("tasks", askNewTask, addTask),
		"task/run":       confirmed("tasks", askRunTask, runTask),
		"task/rerun":     confirmed("tasks", askRerunTask, rerunTask),
		"task/redrive":   confirmed("tasks", askRedriveTask, redriveTask),
		"task/cancel":    confirmed("tasks", askCancelTask, cancelTask),
		"dead":           {tab: "dead", get: deadPage},
		"dead/mark":      pressed("dead", markError),

		"task/step":         {tab: "tasks", get: stepPage},
		"task/signal":       entered("tasks", askSignal, signalTask),
		"task/redrive-from": confirmed("tasks", askRedriveFromStep, redriveFromStep),

		"erase":         {tab: "tasks", get: erasePage, read: erasePage},
		"erase/preview": {tab: "tasks", get: backToErase, read: previewErasure},
		"erase/start":   {tab: "tasks", get: backToErase, post: &change{askErase, startErasure}},
		"erasures":      {tab: "tasks", get: erasuresPage},
		"erasure":       {tab: "tasks", get: erasurePage},
		"erasure/stop":  pressed("tasks", stopErasure),

		"schedules":       {tab: "schedules", get: schedulesPage},
		"schedule/new":    entered("schedules", askNewSchedule, createSchedule),
		"schedule/edit":   entered("schedules", askEditSchedule, editSchedule),
		"schedule/run":    confirmed("schedules", askRunSchedule, runSchedule),
		"schedule/pause":  confirmed("schedules", askPauseSchedule, pauseSchedule),
		"schedule/resume": confirmed("schedules", askResumeSchedule, resumeSchedule),
		"schedule/delete": confirmed("schedules", askDeleteSchedule, deleteSchedule),

		"workers":             {tab: "workers", get: workersPage},
		"kinds":               {tab: "kinds", get: kindsPage},
		"worker/end":          confirmed("workers", askEndPolls, endPolls),
		"cluster":             {tab: "cluster", get: clusterPage},
		"cluster/check":       confirmed("cluster", askCheckStore, checkStore),
		"cluster/rebalancing": confirmed("cluster", askRebalancing, setRebalancing),
		"access":              {tab: "access", get: accessPage},
		"key/new":             entered("access", askNewKey, createKey),
		"key/revoke":          confirmed("access", askRevokeKey, revokeKey),
	}
}

// tabs are the navigation. A tab is shown to those who have its right.
var tabs = []struct {
	path, name, key string
	right           access.Right
}{
	{"", "Overview", "o", access.Read},
	{"queues", "Queues", "q", access.Read},
	{"tasks", "Tasks", "t", access.Read},
	{"dead", "Dead tasks", "d", access.Read},
	{"kinds", "Kinds", "k", access.Read},
	{"schedules", "Schedules", "s", access.Read},
	{"workers", "Workers", "w", access.Read},
	{"cluster", "Cluster", "c", access.Operate},
	{"access", "Access", "a", access.Admin},
}

//go:embed static
var staticFiles embed.FS

var assetTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// asset is a file that all pages share. It is the same for everybody, so it needs no credential.
type asset struct {
	data, compressed []byte
	version          string
}

func newAsset(data []byte) *asset {
	sum := sha256.Sum256(data)
	return &asset{data: data, compressed: compress(data), version: fmt.Sprintf("%x", sum[:6])}
}

// favicon is the logo with the colour of its lamp left open.
const favicon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 26 24"><path d="M2 18.5h22M2 6.5h4.5c6 0 5.5 12 11.5 12" ` +
	`fill="none" stroke="#7d8a8e" stroke-width="2.5" stroke-linecap="round"/><circle cx="20" cy="7" r="5.5" fill="%s"/></svg>`

func loadAssets() (map[string]*asset, error) {
	assets := map[string]*asset{}
	for level, colour := range map[string]string{"green": "#1c9a53", "yellow": "#e6bd3f", "orange": "#e07a00", "red": "#cf3a2f"} {
		assets["lamp-"+level+".svg"] = newAsset(fmt.Appendf(nil, favicon, colour))
	}
	return assets, fs.WalkDir(staticFiles, "static", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || assetTypes[path.Ext(name)] == "" {
			return err
		}
		data, err := staticFiles.ReadFile(name)
		assets[strings.TrimPrefix(name, "static/")] = newAsset(data)
		return err
	})
}

// assetURL returns an address that changes with the file, so that browsers can keep it for ever.
func (c *Console) assetURL(name string) (string, error) {
	if c.assets[name] == nil {
		return "", fmt.Errorf("there is no file static/%s", name)
	}
	return Root + "static/" + name + "?v=" + c.assets[name].version, nil
}

func (c *Console) serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	a := c.assets[name]
	if a == nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
		c.opts.Node.Waste(r.Context(), 0)
		http.NotFound(w, r)
		return
	}
	h, data := w.Header(), a.data
	h.Set("Content-Type", assetTypes[path.Ext(name)])
	h.Set("Vary", "Accept-Encoding")
	if r.URL.Query().Get("v") == a.version {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	if acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		data = a.compressed
	}
	c.opts.Node.Waste(r.Context(), len(data))
	_, _ = w.Write(data) // Nothing can be done for a browser that has left.
}
