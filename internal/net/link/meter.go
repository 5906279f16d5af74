package link

import (
	"context"
	"io"
	"net"
	"time"
)

// Meter limits the memory and the wasted effort of a server's connection.
type Meter interface {
	// Receive is called before n bytes are allocated for a request that is larger than the connection's buffer. ctx has the
	// client's authorization. After an error, the request is skipped and the client gets the error. Otherwise, done is called
	// when the request has been read.
	Receive(ctx context.Context, method string, n int) (done func(), err error)
	// Keep reports that a call has n bytes until done is called.
	Keep(n int) (done func())
	// Waste reports a frame of n bytes that served no purpose.
	Waste(n int)
	// Pace is called before each frame, and may hold the client back. An error ends the connection.
	Pace() error
	// Queued reports that n more bytes wait for the write in progress.
	Queued(n int)
	// WriteAll writes buffers to the connection, and counts that as one write.
	WriteAll(buffers ...[]byte) (int, error)
	// WriteNow writes as much of p as it can without waiting.
	WriteNow(p []byte) int
}

// unmetered is the Meter without limits.
type unmetered struct{ to io.Writer }

func (unmetered) Receive(context.Context, string, int) (func(), error) { return func() {}, nil }
func (unmetered) Keep(int) func()                                      { return func() {} }
func (unmetered) Waste(int)                                            {}
func (unmetered) Pace() error                                          { return nil }
func (unmetered) WriteNow([]byte) int                                  { return 0 }
func (unmetered) Queued(int)                                           {}

func (u unmetered) WriteAll(buffers ...[]byte) (int, error) {
	n, err := (*net.Buffers)(&buffers).WriteTo(u.to)
	return int(n), err
}

// maxControl limits the frames that are not requests. The connection keeps its credential, so that must not be large.
const maxControl = 32 << 10

// chatter tells the frames that a client needs besides its requests from a flood of them.
type chatter struct {
	earned int64
	freeAt int64 // unix nanoseconds
}

// excess reports whether a frame goes beyond a credential for each request, and one more frame a second. Cancellations get no
// allowance, because they let a client begin calls faster than any limit on calls in progress would.
func (c *chatter) excess(k kind, now int64) bool {
	switch {
	case k == kindRequest:
		c.earned++
	case k == kindAuth && c.earned > 0:
		c.earned--
	case now >= c.freeAt:
		c.freeAt = now + int64(time.Second)
	default:
		return true
	}
	return false
}

// nextFrame returns the next frame that the meter admits and the Starter does not take, and answers the requests that the meter refuses.
func (c *serverConn) nextFrame() (frame, error) {
	for {
		f, n, err := c.readHead()
		if err != nil {
			return f, err
		}
		// The buffer can hold thousands of frames, so it is not enough to pause between reads.
		if err := c.meter.Pace(); err != nil {
			return f, err
		}
		if f.kind != kindRequest && n > maxControl {
			return f, errBadRequest
		}
		if c.chatter.excess(f.kind, c.lastRead.Load()) {
			c.meter.Waste(n)
		}
		if n <= bufferSize {
			// A small frame takes no memory of its own until all of it has arrived.
			body, err := c.in.Peek(n)
			if err != nil {
				return f, err
			}
			if f.kind != kindRequest || !c.start(f.call, body) {
				return c.readBody(f, n)
			}
			_, _ = c.in.Discard(n)
			c.noteRead()
			continue
		}
		head, err := c.in.Peek(requestHead + maxMethod)
		if err != nil {
			return f, err
		}
		_, method, _, _ := parseRequest(head) // It is long enough for any method.
		done, refusal := c.meter.Receive(c.authorized, string(method), max(n, maxPooled))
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
