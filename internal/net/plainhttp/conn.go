package plainhttp

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// These are the same as in net/http.
const (
	bufferBytes = 4096
	// maxDiscarded is how much of a body that the handler has left is read, to keep the connection.
	maxDiscarded = 256 << 10
	// lingerTime lets a client read its response before the unread rest of its request resets the connection.
	lingerTime = 500 * time.Millisecond
)

// longAgo is a deadline that ends a read in progress.
var longAgo = time.Unix(1, 0)

// conn is a connection that has been taken over.
type conn struct {
	*port.Conn
	server *Server
	ctx    context.Context // of all its requests
	cancel context.CancelFunc
	in     *bufio.Reader
	idle   atomic.Bool

	// These are reused for each request.
	parser   parser
	body     body
	response response
	watched  chan struct{} // gets a value when watch ends
}

func newConn(s *Server, nc *port.Conn) *conn {
	c := &conn{Conn: nc, server: s, in: bufio.NewReaderSize(nc, bufferBytes), watched: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(s.connContext(nc.Life(), nc))
	c.parser = newParser(c.ctx, nc.RemoteAddr().String())
	c.response = response{conn: c, header: http.Header{}}
	return c
}

// endIfIdle makes run return if it waits for a request.
func (c *conn) endIfIdle() {
	if c.idle.CompareAndSwap(true, false) {
		_ = c.SetReadDeadline(longAgo) // It fails only if the connection is closed.
	}
}

// run serves r and the plain requests that follow it.
func (c *conn) run(r *http.Request, kind Kind) {
	defer c.server.remove(c)
	defer func() {
		if p := recover(); p != nil {
			c.server.ErrorLog.Printf("panic serving %v: %v\n%s", c.RemoteAddr(), p, debug.Stack())
			c.Close()
		}
	}()
	for c.serve(r, kind) && c.await() {
		var n int
		if r, n = c.parser.parse(buffered(c.in)); r != nil {
			kind = c.server.kind(r)
		}
		if r == nil || kind == Other {
			c.Unread(buffered(c.in))
			c.ReturnToHTTP1()
			return
		}
		_, _ = c.in.Discard(n) // They are in the buffer.
		c.SetHTTPState(http.StateActive)
	}
	c.Close()
}

func buffered(r *bufio.Reader) []byte {
	data, _ := r.Peek(r.Buffered()) // It reads nothing.
	return data
}

// await waits for the start of a request.
func (c *conn) await() bool {
	c.SetHTTPState(http.StateIdle)
	if c.SetReadDeadline(time.Now().Add(c.server.IdleTimeout)) != nil {
		return false
	}
	c.idle.Store(true)
	if c.server.stopping.Load() {
		return false
	}
	// Like net/http, it allows for clients that send a line break after a body.
	start, err := c.in.Peek(4)
	_, _ = c.in.Discard(len(start) - len(bytes.TrimLeft(start, "\r\n")))
	return c.idle.CompareAndSwap(true, false) && err == nil
}

// serve answers a request, and reports whether the connection can take another.
func (c *conn) serve(r *http.Request, kind Kind) bool {
	if r.ContentLength > int64(c.in.Buffered()) && c.SetReadDeadline(time.Now().Add(c.server.ReadTimeout)) != nil {
		return false
	}
	c.body = body{conn: c, left: r.ContentLength, watch: kind == Waiting}
	r.Body = &c.body
	w := &c.response
	w.reset()
	c.server.next.ServeHTTP(w, r)
	if !w.written {
		_, _ = w.Write(nil) // It sets w.last.
	}
	r.Body = nil // The handler may have put a copy there.
	if c.body.watching {
		_ = c.SetReadDeadline(longAgo)
		<-c.watched
	}
	if c.body.left > 0 {
		select {
		case <-time.After(lingerTime):
		case <-c.ctx.Done():
		}
		return false
	}
	return !w.last && c.ctx.Err() == nil
}

// watch ends the context if the client disconnects. It returns when the client sends more, or at the deadline.
func (c *conn) watch() {
	_, err := c.in.Peek(c.in.Buffered() + 1)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, bufio.ErrBufferFull) {
		c.cancel()
	}
	c.watched <- struct{}{}
}

// body is that of the current request.
type body struct {
	conn     *conn
	left     int64
	watch    bool // The connection is to be watched from the end of the body on.
	watching bool
}

func (b *body) Read(p []byte) (n int, err error) {
	if b.left > 0 {
		n, err = b.conn.in.Read(p[:min(int64(len(p)), b.left)])
		if b.left -= int64(n); err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
	}
	if b.left > 0 {
		return n, err
	}
	if b.watch && !b.watching {
		b.watching = true
		_ = b.conn.SetReadDeadline(time.Time{}) // Otherwise the read fails too.
		go b.conn.watch()
	}
	return n, io.EOF
}

func (*body) Close() error { return nil }

// discard reads what the handler has left, unless that is much.
func (b *body) discard() {
	if b.left > 0 && b.left <= maxDiscarded {
		n, _ := b.conn.in.Discard(int(b.left)) // What is left then tells of the error.
		b.left -= int64(n)
	}
}
