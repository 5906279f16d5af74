package link

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"
)

// Preface opens a connection. It is no beginning of HTTP/1 or HTTP/2, and ends a
// line, so that a server that does not know it answers at once.
const Preface = "SWYLINK/1\r\n"

// greeting is what a client sends first: the preface and a ping, which all releases answer. Together they are as long as
// the preface of HTTP/2, for which some proxies wait before they look at any of it.
const greeting = Preface + "\x00\x00\x00\x09" + string(rune(kindPing)) + "\x00\x00\x00\x00\x00\x00\x00\x00"

// ALPN names this protocol in TLS handshakes.
const ALPN = "switchyard-link/1"

type kind byte

const (
	kindRequest kind = iota + 1
	kindResponse
	kindError
	kindCancel
	kindPing
	kindPong
	kindGoaway
	kindAuth // from the client: its later requests are made with this authorization
)

const (
	frameHead = 4 + 1 + 8
	pingAfter = 10 * time.Second
	deadAfter = 40 * time.Second
	// After a goaway, a client pings at this pace, and gives up when so many pings in a row have had no answer.
	drainedPingEvery = time.Second
	drainedPings     = 3
	bufferSize       = 64 << 10
	// requestHead is what stands before the method in a request, and maxMethod the
	// longest method.
	requestHead = 4 + 1
	maxMethod   = 255
	// maxSpare is the largest buffer that a connection keeps for its next frames. No budget counts it, so larger ones are
	// borrowed from a pool, up to maxPooled.
	maxSpare  = 16 << 10
	maxPooled = 1 << 20
	// maxUnsent is how much may wait for a peer that does not read before the
	// connection is given up.
	maxUnsent = 256 << 20
)

// pool has more sizes than gRPC's own, which takes 1 MiB for a frame of 33 KiB.
var pool, _ = mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20) // fails only for sizes beyond an int

var errSlowPeer = errors.New("link: the peer is not reading")

// frame is a received frame. Its body belongs to a pool; see free.
type frame struct {
	kind kind
	call uint64
	body mem.Buffer
}

// conn is what both sides of a connection share: reading frames, and writing them
// from any goroutine.
type conn struct {
	net.Conn
	in      *bufio.Reader
	maxBody int
	meter   Meter
	// These are nil unless the connection is shared. large has a token while a large frame has its turn.
	large, taken chan struct{}
	// lastRead and lastWrite are unix nanoseconds.
	lastRead, lastWrite atomic.Int64

	mu      sync.Mutex
	unsent  []byte   // what waits for the goroutine that is writing
	lent    *[]byte  // the buffer of unsent, if it is from the pool
	full    [][]byte // what waits before unsent
	waiting int      // bytes in both
	spare   []byte
	writing bool
	werr    error
}

func newConn(c net.Conn, maxBody int, shared bool) *conn {
	x := &conn{Conn: c, in: bufio.NewReaderSize(c, bufferSize), maxBody: maxBody, meter: unmetered{c}}
	if shared {
		x.large, x.taken = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	now := time.Now().UnixNano()
	x.lastRead.Store(now)
	x.lastWrite.Store(now)
	return x
}

// readFrame reads the next frame, which is valid until the next call. Only one goroutine at a time may call it.
func (c *conn) readFrame() (frame, error) {
	f, n, err := c.readHead()
	if err != nil {
		return f, err
	}
	if n > bufferSize {
		return c.readBody(f, n)
	}
	body, err := c.in.Peek(n)
	if err != nil {
		return f, err
	}
	_, _ = c.in.Discard(n)
	f.body = mem.SliceBuffer(body)
	c.noteRead()
	return f, nil
}

// readHead reads a frame up to its body, and returns the length of the body.
func (c *conn) readHead() (f frame, length int, err error) {
	head, err := c.in.Peek(frameHead)
	if err != nil {
		if err == io.EOF && len(head) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return f, 0, err
	}
	n := int64(binary.BigEndian.Uint32(head)) - (frameHead - 4)
	f.kind, f.call = kind(head[4]), binary.BigEndian.Uint64(head[5:])
	if n < 0 || n > int64(c.maxBody) {
		return f, 0, fmt.Errorf("link: a frame of %d bytes; the limit is %d", n, c.maxBody)
	}
	_, _ = c.in.Discard(frameHead)
	return f, int(n), nil
}

func (c *conn) readBody(f frame, n int) (frame, error) {
	b := pool.Get(n)
	if _, err := io.ReadFull(c.in, *b); err != nil {
		pool.Put(b)
		return f, err
	}
	f.body = mem.NewBuffer(b, pool)
	c.noteRead()
	return f, nil
}

func (c *conn) noteRead() { c.lastRead.Store(time.Now().UnixNano()) }

// grow makes room for n more bytes in unsent. Its caller holds the lock.
func (c *conn) grow(n int) {
	if len(c.unsent) > 0 && len(c.unsent)+n > maxPooled {
		// One buffer that kept growing would be copied again and again, and leave several times its size as garbage.
		c.full, c.unsent, c.lent = append(c.full, c.unsent), nil, nil
		n = max(n, maxPooled)
	}
	old := c.lent
	switch size := len(c.unsent) + n; {
	case size <= maxSpare:
		c.unsent = append(make([]byte, 0, min(2*size, maxSpare)), c.unsent...)
	case size <= maxPooled:
		c.lent = pool.Get(size)
		c.unsent = append((*c.lent)[:0], c.unsent...)
	default:
		c.unsent = make([]byte, 0, size)
	}
	if old != nil {
		pool.Put(old)
	}
}

// send writes a frame made of parts. If another goroutine is writing, send leaves the frame to that
// goroutine and returns. After an error, the connection cannot be used any more.
func (c *conn) send(k kind, call uint64, parts ...[]byte) error {
	if mine, err := c.enqueue(k, call, parts); !mine {
		return err
	}
	if c.large != nil {
		c.flushSoon()
		return nil
	}
	return c.flush()
}

// writeNow is flush without waiting. If it returns false, its caller is still the writer, and has to flush the rest.
func (c *conn) writeNow() bool {
	defer c.mu.Unlock()
	if c.full == nil && c.lent == nil {
		n := c.meter.WriteNow(c.unsent)
		c.unsent, c.waiting = c.unsent[:copy(c.unsent, c.unsent[n:])], max(c.waiting-n, 0)
	}
	c.writing = len(c.unsent) > 0
	return !c.writing
}

// enqueue adds a frame to those that wait. If nobody is writing, it returns true and keeps the lock, and its caller has to write them.
func (c *conn) enqueue(k kind, call uint64, parts [][]byte) (mine bool, err error) {
	n := frameHead - 4
	for _, p := range parts {
		n += len(p)
	}
	// A frame counts twice, for the caller's copy and for ours. Large ones can pile up at the lock,
	// so they begin to count before it.
	uncounted := 2 * n
	if n > bufferSize/2 {
		c.meter.Queued(n)
		uncounted = n
	}
	c.mu.Lock()
	if c.werr != nil {
		defer c.mu.Unlock()
		return false, c.werr
	}
	if c.waiting += n; c.waiting > maxUnsent {
		c.werr = errSlowPeer
		c.mu.Unlock()
		go c.Close() // With TLS, that writes too.
		return false, errSlowPeer
	}
	if len(c.unsent)+4+n > cap(c.unsent) {
		c.grow(4 + n)
	}
	b := binary.BigEndian.AppendUint32(c.unsent, uint32(n))
	b = append(b, byte(k))
	b = binary.BigEndian.AppendUint64(b, call)
	for _, p := range parts {
		b = append(b, p...)
	}
	c.unsent = b
	if c.writing {
		c.mu.Unlock()
		c.meter.Queued(uncounted)
		return false, nil
	}
	return true, nil
}

// flush writes all that waits. It is called with the lock, and releases it.
func (c *conn) flush() error {
	// Frames that arrive during a write go out together with the next one. So a busy connection needs far
	// fewer system calls than it has frames.
	c.writing = true
	for len(c.unsent) > 0 && c.werr == nil {
		full, out, lent := c.full, c.unsent, c.lent
		c.full, c.unsent, c.lent, c.spare, c.waiting = nil, c.spare[:0], nil, nil, 0
		c.mu.Unlock()
		c.madeRoom()
		var err error
		if full == nil {
			_, err = c.Write(out)
		} else {
			_, err = c.meter.WriteAll(append(full, out)...)
		}
		if lent != nil {
			pool.Put(lent)
		}
		c.lastWrite.Store(time.Now().UnixNano())
		c.mu.Lock()
		if cap(out) <= maxSpare {
			c.spare = out
		}
		if err != nil {
			c.werr = err
		}
	}
	c.writing = false
	err := c.werr
	c.mu.Unlock()
	if err != nil {
		c.madeRoom()
		c.Close()
	}
	return err
}

var errBadRequest = errors.New("link: malformed request")

// parseRequest takes the body of a request frame apart. The message is a part of
// the body, and freed with it.
func parseRequest(body []byte) (timeout time.Duration, method, message []byte, err error) {
	if len(body) < requestHead || len(body) < requestHead+int(body[4]) {
		return 0, nil, nil, errBadRequest
	}
	timeout = time.Duration(binary.BigEndian.Uint32(body)) * time.Millisecond
	n := requestHead + int(body[4])
	return timeout, body[requestHead:n], body[n:], nil
}

// appendRequestHead adds what stands before the message in a request.
func appendRequestHead(b []byte, timeout time.Duration, method string) []byte {
	ms := uint32(0)
	if timeout > 0 {
		ms = uint32(min((timeout+time.Millisecond-1)/time.Millisecond, 1<<31))
	}
	b = binary.BigEndian.AppendUint32(b, ms)
	b = append(b, byte(len(method)))
	return append(b, method...)
}
