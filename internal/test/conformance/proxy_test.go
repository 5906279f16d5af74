package conformance

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// proxy passes on HTTP/1.1 and gRPC, records the requests, and applies faults. The Go SDK falls back to gRPC behind it.
type proxy struct {
	net.Listener
	s       *scene
	address string
	// frozen makes all connections silent, as if the machine were gone.
	frozen atomic.Bool

	mu       sync.Mutex
	faults   map[string][]fault
	standing map[string]fault
	requests []request
}

type request struct {
	call    string
	conn    *conn
	arrived time.Time
	// piggybacks marks completions on a poll. The call is then "complete", so that its faults hit them either way.
	piggybacks bool
}

// exchange is a request on its way through the proxy.
type exchange struct {
	request
	w    http.ResponseWriter
	r    *http.Request
	body []byte
	// forward sends the request to the server, and writes the answer to w.
	forward func(w http.ResponseWriter)
}

// calls gives the last word of a gRPC method or an HTTP path the name that both have here.
var calls = map[string]string{
	"AddTasks": "add", "AddAndAwait": "addAndAwait", "AwaitTasks": "await", "PollTasks": "poll", "CompleteTasks": "complete",
	"FailTasks": "fail", "ReleaseTasks": "release", "ExtendLeases": "extend", "WatchLeases": "watch",
	"ReportProgress": "progress", "GetServerInfo": "server", "RecordSteps": "record", "AppendLogs": "log", "AbandonPolls": "abandon",
}

type connKey struct{}

func (s *scene) proxy() *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(s, err)
	p := &proxy{Listener: listener, s: s, address: listener.Addr().String(), faults: map[string][]fault{}, standing: map[string]fault{}}
	var h2, both http.Protocols
	h2.SetUnencryptedHTTP2(true)
	both.SetUnencryptedHTTP2(true)
	both.SetHTTP1(true)
	transports := map[int]*http.Transport{1: {DisableCompression: true}, 2: {DisableCompression: true, Protocols: &h2}}
	server := &http.Server{
		Protocols:   &both,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		Handler:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.serve(w, r, transports[r.ProtoMajor]) }),
	}
	go server.Serve(p)
	s.Cleanup(func() {
		server.Close()
		for _, transport := range transports {
			transport.CloseIdleConnections()
		}
	})
	return p
}

func (p *proxy) serve(w http.ResponseWriter, r *http.Request, transport *http.Transport) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	call := r.URL.Path[strings.LastIndexAny(r.URL.Path, "/:")+1:]
	if name, ok := calls[call]; ok {
		call = name
	}
	x := &exchange{request: request{call, r.Context().Value(connKey{}).(*conn), time.Now(), false}, w: w, r: r, body: body}
	if call == "poll" {
		if _, x.piggybacks = x.plainPoll(); x.piggybacks {
			x.call = "complete"
		}
	}
	x.forward = func(w http.ResponseWriter) {
		out := r.Clone(x.r.Context())
		out.RequestURI = ""
		out.URL.Scheme = "http"
		out.URL.Host = p.s.server.Addr
		out.Body = io.NopCloser(bytes.NewReader(x.body))
		out.ContentLength = int64(len(x.body))
		if len(x.body) == 0 {
			out.Body = nil
		}
		if err := relay(w, out, transport); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	}
	p.record(x.request)(x)
}

func relay(w http.ResponseWriter, r *http.Request, transport *http.Transport) error {
	response, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	maps.Copy(w.Header(), response.Header)
	for name, values := range response.Trailer {
		w.Header()[http.TrailerPrefix+name] = values
	}
	w.WriteHeader(response.StatusCode)
	_, _ = w.Write(body) // The client may have gone.
	return nil
}

// record returns what happens to the request.
func (p *proxy) record(r request) fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests, r)
	if faults := p.faults[r.call]; len(faults) > 0 {
		p.faults[r.call] = faults[1:]
		return faults[0]
	}
	if f := p.standing[r.call]; f != nil {
		return f
	}
	return pass
}

// next applies one fault to each of the next requests of a call.
func (p *proxy) next(call string, faults ...fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults[call] = faults
}

// always applies a fault to all requests of the calls.
func (p *proxy) always(f fault, calls ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, call := range calls {
		p.standing[call] = f
	}
}

func (p *proxy) seen(call string) []request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.requests), func(r request) bool { return r.call != call })
}

// sees waits for at least n requests of a call.
func (p *proxy) sees(n int, call string) {
	p.s.Helper()
	await.True(p.s, "the proxy has seen enough of "+call, func() bool { return len(p.seen(call)) >= n })
}

func (p *proxy) Accept() (net.Conn, error) {
	c, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{c, &p.frozen}, nil
}

type conn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.frozen.Load() {
			return n, err
		}
	}
}
