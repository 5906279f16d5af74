package link

import (
	"context"
	"io"
	"net"
)

// Meter limits the memory of a server's connection.
type Meter interface {
	// Receive is called before n bytes are allocated for a request that is larger than the connection's buffer. ctx has the
	// client's authorization. After an error, the request is skipped and the client gets the error. Otherwise, done is called
	// when the request has been read.
	Receive(ctx context.Context, method string, n int) (done func(), err error)
	// Keep reports that a call has n bytes until done is called.
	Keep(n int) (done func())
	// Queued reports that n more bytes wait for the write in progress.
	Queued(n int)
	// WriteAll writes buffers to the connection, and counts that as one write.
	WriteAll(buffers ...[]byte) (int, error)
}

// unmetered is the Meter without limits.
type unmetered struct{ to io.Writer }

func (unmetered) Receive(context.Context, string, int) (func(), error) { return func() {}, nil }
func (unmetered) Keep(int) func()                                      { return func() {} }
func (unmetered) Queued(int)                                           {}

func (u unmetered) WriteAll(buffers ...[]byte) (int, error) {
	n, err := (*net.Buffers)(&buffers).WriteTo(u.to)
	return int(n), err
}

// largeBuffer is the least that the pool hands out for a frame that is larger than bufferSize.
const largeBuffer = 1 << 20

// nextFrame returns the next frame that the meter admits, and answers the requests that it refuses.
func (c *serverConn) nextFrame() (frame, error) {
	for {
		f, n, err := c.readHead()
		if err != nil {
			return f, err
		}
		if n <= bufferSize {
			// A small frame takes no memory of its own until all of it has arrived.
			if _, err := c.in.Peek(n); err != nil {
				return f, err
			}
			return c.readBody(f, n)
		}
		if f.kind != kindRequest {
			return f, errBadRequest
		}
		head, err := c.in.Peek(requestHead + maxMethod)
		if err != nil {
			return f, err
		}
		_, method, _, _ := parseRequest(head) // It is long enough for any method.
		done, refusal := c.meter.Receive(c.authorized(c.ctx), string(method), max(n, largeBuffer))
		if refusal == nil {
			f, err = c.readBody(f, n)
			done()
			return f, err
		}
		if _, err := c.in.Discard(n); err != nil {
			return f, err
		}
		c.noteRead()
		c.sendError(f.call, refusal)
	}
}
