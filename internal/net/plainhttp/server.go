package plainhttp

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// Streak is how many plain requests in a row net/http serves. A connection that keeps changing hands would cost more than it saves.
const Streak = 8

// Kind says how a request may be served.
type Kind int

const (
	// Other requests are left to net/http.
	Other Kind = iota
	// A Brief request has a time limit of its own. Its context does not end when its client disconnects.
	Brief
	// The context of a Waiting request does.
	Waiting
)

// Server is an http.Server that takes over connections of package port. It is safe for concurrent use.
type Server struct {
	*http.Server
	next        http.Handler
	connContext func(context.Context, net.Conn) context.Context
	kindOf      func(*http.Request) Kind

	mu       sync.Mutex
	conns    map[*conn]struct{}
	stopping atomic.Bool   // set under mu
	drained  chan struct{} // closed when it is stopping and has no connections
}

// New changes s, which needs a Handler, ConnContext, ErrorLog, ReadTimeout and IdleTimeout. Its ConnState must call
// port.Conn.SetHTTPState.
//
// For requests that kindOf accepts, the handler must set a Content-Type, write a body with a single call, and keep nothing of the
// request but strings and the values of headers.
func New(s *http.Server, kindOf func(*http.Request) Kind) *Server {
	p := &Server{Server: s, next: s.Handler, connContext: s.ConnContext, kindOf: kindOf, conns: map[*conn]struct{}{}, drained: make(chan struct{})}
	s.Handler = http.HandlerFunc(p.serveOrTakeOver)
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if c, ok := c.(*port.Conn); ok {
			ctx = context.WithValue(ctx, candidateKey{}, &candidate{conn: c})
		}
		return p.connContext(ctx, c)
	}
	return p
}

// candidate is a connection that net/http serves.
type candidate struct {
	conn   *port.Conn
	streak int
}

type candidateKey struct{}

func (s *Server) serveOrTakeOver(w http.ResponseWriter, r *http.Request) {
	if c, ok := r.Context().Value(candidateKey{}).(*candidate); ok {
		kind := s.kind(r)
		if kind == Other || c.conn.Unauthenticated() {
			c.streak = 0
		} else if c.streak++; c.streak > Streak && s.takeOver(c.conn, w, r, kind) {
			return
		}
	}
	s.next.ServeHTTP(w, r)
}

func (s *Server) kind(r *http.Request) Kind {
	if !isPlain(r) {
		return Other
	}
	return s.kindOf(r)
}

// takeOver starts a loop for a connection, which begins with the body of r.
func (s *Server) takeOver(nc *port.Conn, w http.ResponseWriter, r *http.Request, kind Kind) bool {
	// It is counted before net/http forgets it, so that Shutdown cannot miss it.
	c := newConn(s, nc)
	if !s.add(c) {
		c.cancel()
		return false
	}
	_, buffers, err := http.NewResponseController(w).Hijack()
	if err != nil {
		s.remove(c)
		return false
	}
	nc.Unread(buffered(buffers.Reader))
	go c.run(r.WithContext(c.ctx), kind)
	return true
}

func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopping.Load() {
		s.conns[c] = struct{}{}
	}
	return !s.stopping.Load()
}

func (s *Server) remove(c *conn) {
	c.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if s.stopping.Load() && len(s.conns) == 0 {
		close(s.drained)
	}
}

// stop ends the loops after their current request, and returns their connections.
func (s *Server) stop() (conns []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopping.Load() && len(s.conns) == 0 {
		close(s.drained)
	}
	s.stopping.Store(true)
	for c := range s.conns {
		c.endIfIdle()
		conns = append(conns, c)
	}
	return conns
}

// Shutdown is that of http.Server, for all connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	if err := s.Server.Shutdown(ctx); err != nil {
		return err
	}
	select {
	case <-s.drained:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close is that of http.Server, for all connections.
func (s *Server) Close() error {
	for _, c := range s.stop() {
		c.Close()
	}
	return s.Server.Close()
}
