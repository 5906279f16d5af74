package link

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/base/stack"
)

// ServerOptions configure a Server.
type ServerOptions struct {
	// Codec reads requests and writes responses. Required.
	Codec encoding.CodecV2
	// MaxMessage is the largest request in bytes; a larger one ends the connection.
	// Required.
	MaxMessage int
	// Shared is as in ClientOptions.
	Shared bool
	// ConnContext derives the context of a connection's calls. Optional.
	ConnContext func(context.Context, net.Conn) context.Context
	// Unknown makes the error for a method that no service has. Optional.
	Unknown func(ctx context.Context, method string) error
	// Meter returns the meter of a new connection. Optional.
	Meter func(net.Conn) Meter
	// Starter returns the Starter of a new connection, given its context. Optional.
	Starter func(context.Context) Starter
	// Logger takes what goes wrong on connections, at debug level, and panics.
	// Default: nothing.
	Logger *slog.Logger
}

// Server serves unary methods of gRPC services. Register services before Serve. It
// is safe for concurrent use.
type Server struct {
	opts    ServerOptions
	methods map[string]method

	mu       sync.Mutex
	conns    map[*serverConn]struct{}
	draining bool
	stopped  bool
	idle     chan struct{} // made by GracefulStop, closed when no call is left
	calls    atomic.Int64
	wg       sync.WaitGroup // connections
}

type method struct {
	name    string
	impl    any
	handler grpc.MethodHandler
}

// NewServer makes a server.
func NewServer(o ServerOptions) *Server {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Unknown == nil {
		o.Unknown = func(_ context.Context, m string) error {
			return status.Errorf(codes.Unimplemented, "unknown method %s", m)
		}
	}
	return &Server{opts: o, methods: map[string]method{}, conns: map[*serverConn]struct{}{}}
}

// RegisterService implements grpc.ServiceRegistrar. Streaming methods are left out.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for _, m := range desc.Methods {
		name := "/" + desc.ServiceName + "/" + m.MethodName
		s.methods[name] = method{name, impl, m.Handler}
	}
}

// ErrStopped is what Serve returns after a stop.
var ErrStopped = errors.New("link: the server was stopped")

// Serve takes connections from l until it is closed or the server stops.
func (s *Server) Serve(l net.Listener) error {
	for {
		nc, err := l.Accept()
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.draining || s.stopped {
				return ErrStopped
			}
			return err
		}
		ctx, cancel := context.WithCancel(context.Background())
		if s.opts.ConnContext != nil {
			ctx = s.opts.ConnContext(ctx, nc)
		}
		c := &serverConn{conn: newConn(nc, s.opts.MaxMessage+requestHead+maxMethod, s.opts.Shared), s: s, ctx: ctx, authorized: ctx, cancel: cancel, calls: map[uint64]context.CancelFunc{}}
		c.chatter.earned = 1 // The ping of the greeting must not make the first credential count as a flood.
		if s.opts.Meter != nil {
			c.meter = s.opts.Meter(nc)
		}
		if s.opts.Starter != nil {
			c.starter = s.opts.Starter(ctx)
		}
		s.mu.Lock()
		if s.draining || s.stopped {
			s.mu.Unlock()
			cancel()
			nc.Close()
			continue
		}
		s.conns[c] = struct{}{}
		s.wg.Add(1)
		s.mu.Unlock()
		go c.serve()
	}
}

// GracefulStop takes no more connections, tells the clients to begin no more calls,
// and returns when those in progress have ended. A call that a client sent before it
// heard of it is still run.
func (s *Server) GracefulStop() {
	s.mu.Lock()
	s.draining = true
	if s.idle == nil {
		s.idle = make(chan struct{})
		if s.calls.Load() == 0 {
			close(s.idle)
		}
	}
	idle := s.idle
	conns := s.list()
	s.mu.Unlock()
	inParallel(conns, func(c *serverConn) { _ = c.send(kindGoaway, 0) })
	<-idle
	s.Stop()
}

// Stop closes all connections, which cancels the calls in progress, and returns when
// they have ended.
func (s *Server) Stop() {
	s.mu.Lock()
	s.stopped = true
	conns := s.list()
	s.mu.Unlock()
	inParallel(conns, func(c *serverConn) { c.Close() })
	s.wg.Wait()
}

// inParallel keeps a client that does not read from holding up the others. With TLS, even closing a connection writes to it.
func inParallel(conns []*serverConn, do func(*serverConn)) {
	var wg sync.WaitGroup
	for _, c := range conns {
		wg.Go(func() { do(c) })
	}
	wg.Wait()
}

func (s *Server) list() []*serverConn {
	conns := make([]*serverConn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	return conns
}

func (c *serverConn) callBegins() {
	c.running.Add(1)
	c.s.calls.Add(1)
}

func (c *serverConn) callEnds() {
	defer c.running.Done()
	s := c.s
	if s.calls.Add(-1) > 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil && s.calls.Load() == 0 {
		select {
		case <-s.idle:
		default:
			close(s.idle)
		}
	}
}

// freeAuthBytes is part of the fixed cost of a call. The rest of a credential counts, because each call may have its own.
const freeAuthBytes = 4 << 10

// serverConn is one connection of a server.
type serverConn struct {
	*conn
	s      *Server
	ctx    context.Context // ends with the connection
	cancel context.CancelFunc

	// Only the goroutine that reads uses these.
	authorized context.Context // ctx with what the client says about itself, in the form of gRPC
	authBytes  int             // the length of that
	chatter    chatter
	starter    Starter

	cmu     sync.Mutex
	calls   map[uint64]context.CancelFunc
	running sync.WaitGroup
}

func (c *serverConn) serve() {
	reader := &receipts{conn: c.conn}
	if c.s.opts.Shared {
		c.in.Reset(reader)
	}
	preface := make([]byte, len(Preface))
	if err := c.SetReadDeadline(time.Now().Add(deadAfter)); err != nil {
		c.end(err)
		return
	}
	if _, err := io.ReadFull(c.in, preface); err != nil || string(preface) != Preface {
		c.end(errors.Join(errors.New("link: invalid preface"), err))
		return
	}
	if _, err := c.Write(preface); err != nil {
		c.end(err)
		return
	}
	reader.greeted = true
	_ = c.SetReadDeadline(time.Time{})
	c.running.Add(1)
	go c.watch()
	c.read()
}

// watch gives the connection up when the client is gone without a word.
func (c *serverConn) watch() {
	defer c.running.Done()
	t := time.NewTicker(deadAfter / 4)
	defer t.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case now := <-t.C:
			if now.UnixNano()-c.lastRead.Load() > int64(deadAfter) {
				c.Close()
				return
			}
		}
	}
}

// read reads frames until a request comes; then another goroutine goes on reading,
// and this one runs the request's handler: it is awake already.
func (c *serverConn) read() {
	for {
		f, err := c.nextFrame()
		if err != nil {
			c.end(err)
			return
		}
		switch f.kind {
		case kindRequest:
			timeout, name, message, err := parseRequest(f.body.ReadOnlyData())
			if err != nil {
				f.body.Free()
				c.end(err)
				return
			}
			var ctx context.Context
			var cancel context.CancelFunc
			if timeout > 0 {
				ctx, cancel = context.WithTimeout(c.authorized, timeout)
			} else {
				ctx, cancel = context.WithCancel(c.authorized)
			}
			c.cmu.Lock()
			_, dup := c.calls[f.call]
			c.calls[f.call] = cancel
			c.cmu.Unlock()
			// The client could not tell the answers to two calls with one number apart.
			if dup {
				cancel()
				f.body.Free()
				c.end(errBadRequest)
				return
			}
			c.callBegins()
			m, ok := c.s.methods[string(name)]
			if !ok {
				m.name = string(name)
			}
			if c.authBytes > freeAuthBytes {
				context.AfterFunc(ctx, c.meter.Keep(c.authBytes-freeAuthBytes))
			}
			// The call stays on this goroutine and the reading moves on, so the call need not wait to be scheduled.
			go c.read()
			stack.Grow()
			c.handle(ctx, cancel, f, m, message)
			return
		case kindCancel:
			c.cmu.Lock()
			if cancel := c.calls[f.call]; cancel != nil {
				cancel()
			}
			c.cmu.Unlock()
		case kindAuth:
			md := metadata.Pairs("authorization", string(f.body.ReadOnlyData()))
			c.authorized = metadata.NewIncomingContext(c.ctx, md)
			c.authBytes = f.body.Len()
		case kindPing:
			_ = c.send(kindPong, f.call)
		case kindPong:
		default: // of a later version: nothing that must be understood
		}
		f.body.Free()
	}
}

func (c *serverConn) handle(ctx context.Context, cancel context.CancelFunc, f frame, m method, message []byte) {
	defer func() {
		c.cmu.Lock()
		delete(c.calls, f.call)
		c.cmu.Unlock()
		cancel()
		c.callEnds()
	}()
	resp, err := c.call(ctx, f, m, message)
	if err == nil {
		var data mem.BufferSlice
		if data, err = c.s.opts.Codec.Marshal(resp); err == nil {
			parts := make([][]byte, 0, 4)
			for _, b := range data {
				parts = append(parts, b.ReadOnlyData())
			}
			_ = c.sendMessage(c.ctx, kindResponse, f.call, data.Len(), parts)
			data.Free()
			return
		}
	}
	c.sendError(f.call, err)
}

func (c *serverConn) sendError(call uint64, err error) { _ = c.send(kindError, call, encodeError(err)) }

func encodeError(err error) []byte {
	b, merr := proto.Marshal(status.Convert(statusOf(err)).Proto())
	if merr != nil {
		return nil
	}
	return b
}

// statusOf makes a status of a context's error, as gRPC does.
func statusOf(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.FromContextError(err).Err()
}

func (c *serverConn) call(ctx context.Context, f frame, m method, message []byte) (resp any, err error) {
	free := func() {
		if message != nil {
			message = nil // A call that waits must not keep the buffer alive.
			f.body.Free()
		}
	}
	defer free()
	if m.handler == nil {
		return nil, c.s.opts.Unknown(ctx, m.name)
	}
	defer func() {
		if p := recover(); p != nil {
			c.s.opts.Logger.Error("call panicked", "method", m.name, "panic", p, "stack", string(debug.Stack()))
			resp, err = nil, status.Error(codes.Internal, "internal server error")
		}
	}()
	return m.handler(m.impl, ctx, func(v any) error {
		err := c.s.opts.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(message)}, v)
		free() // a decoded message keeps nothing of the frame
		return err
	}, nil)
}

// end closes the connection after its last frame was read and waits for its calls.
func (c *serverConn) end(err error) {
	c.cancel()
	c.Close()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		c.s.opts.Logger.Debug("connection ended", "err", err)
	}
	c.running.Wait()
	c.s.mu.Lock()
	delete(c.s.conns, c)
	c.s.mu.Unlock()
	c.s.wg.Done()
}
