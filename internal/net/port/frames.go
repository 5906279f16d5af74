package port

import (
	"encoding/binary"
	"math"
	"net"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

// From RFC 9113.
const (
	http2PrefaceBytes               = 24
	frameHeadBytes                  = 9
	frameHeaders, frameContinuation = 1, 9
	frameReset                      = 3
	flagEndStream, flagEndHeaders   = 1, 4
	flagPadded, flagPriority        = 8, 32
	priorityBytes                   = 5
)

const (
	// headerBlockCost is the memory of unfinished headers. Their length says little, because one byte can stand for a whole field.
	headerBlockCost = 128 << 10
	// An unauthenticated client may begin unauthenticatedCalls in each unauthenticatedPeriod. gRPC starts a goroutine for every call that it reads, and would
	// read thousands before the first one is refused.
	unauthenticatedCalls  = 16
	unauthenticatedPeriod = 50 * time.Millisecond
	// unauthenticatedRead leaves what an unauthenticated client sends beyond that in the kernel.
	unauthenticatedRead = 4 << 10
)

// framer finds the frames in one direction of a connection.
type framer struct {
	head        [frameHeadBytes]byte
	filled      int // bytes of the next head
	kind, flags byte
	stream      uint32
	length      int
	left        int // bytes until the next head
}

// next consumes n bytes of p, at most to the end of a frame. Unless they end within its head, ok is set, and payload is those after it.
func (f *framer) next(p []byte) (n int, payload []byte, ok bool) {
	if f.left == 0 {
		n = copy(f.head[f.filled:], p)
		if f.filled += n; f.filled < frameHeadBytes {
			return n, nil, false
		}
		f.length, f.kind, f.flags = int(binary.BigEndian.Uint32(f.head[:])>>8), f.head[3], f.head[4]
		f.filled, f.left, f.stream = 0, f.length, binary.BigEndian.Uint32(f.head[5:])&math.MaxInt32
	}
	payload = p[n:min(n+f.left, len(p))]
	f.left -= len(payload)
	return n + len(payload), payload, true
}

// frames follows the frames of an HTTP/2 connection, because gRPC tells nobody about a call until its headers are complete, nor
// when its end has been sent. The connection's lock protects out, and only the goroutine that reads uses the rest.
type frames struct {
	in, out framer
	padding int // of the current frame
	fields  fields
	inBlock bool // A block of headers has begun and not ended.
	blocks  int  // that have ended
	tooMany bool // One had too many fields.

	hold    budget.Reservation // for an unfinished block
	allowed int                // the value of blocks at which an unauthenticated client has to wait
}

func newFrames() *frames { return &frames{in: framer{left: http2PrefaceBytes}} }

// scan follows what c has read until limit blocks have ended in all, and returns how many bytes that took.
func (f *frames) scan(c *Conn, p []byte, limit int) (n int) {
	for n < len(p) && f.blocks < limit && !f.tooMany {
		taken, payload, ok := f.in.next(p[n:])
		n += taken
		switch in := &f.in; {
		case !ok:
		case in.kind == frameReset && in.left == 0:
			c.calls.end(in.stream)
		case in.kind == frameHeaders || in.kind == frameContinuation:
			f.fields.scan(f.fragment(payload))
			if f.inBlock = in.left > 0 || in.flags&flagEndHeaders == 0; !f.inBlock {
				f.blocks++
				f.tooMany = f.fields.count > maxHeaderFields
				// Huffman coding saves less than half.
				c.beginCall(in.stream, min(2*f.fields.bytes+lineCost*f.fields.count, headerBlockCost))
				f.fields.count, f.fields.bytes = 0, 0
			}
		}
	}
	return n
}

// fragment returns the latest part of a frame with headers, without padding and priority.
func (f *frames) fragment(p []byte) []byte {
	in := &f.in
	if in.kind == frameContinuation || len(p) == 0 {
		return p
	}
	offset, from, to := in.length-in.left-len(p), 0, in.length
	if in.flags&flagPadded != 0 {
		if offset == 0 {
			f.padding = int(p[0])
		}
		from, to = 1, to-f.padding
	}
	if in.flags&flagPriority != 0 {
		from += priorityBytes
	}
	p = p[:min(max(to-offset, 0), len(p))]
	return p[min(max(from-offset, 0), len(p)):]
}

// sent ends the calls whose last frame is in p, which the server is writing.
func (f *frames) sent(p []byte, open *calls) {
	for out := &f.out; len(p) > 0; {
		n, _, ok := out.next(p)
		if p = p[n:]; ok && (out.kind == frameReset || out.kind == frameHeaders && out.flags&flagEndStream != 0) {
			open.end(out.stream)
		}
	}
}

// readHTTP2 counts headers and calls, and paces the calls of unauthenticated clients.
func (c *Conn) readHTTP2(p []byte) (int, error) {
	f, limit := c.frames, math.MaxInt
	if c.Unauthenticated() {
		if f.blocks == f.allowed {
			if err := c.awaitTurn(); err != nil {
				return 0, err
			}
			f.allowed = f.blocks + unauthenticatedCalls
		}
		p, limit = p[:min(len(p), unauthenticatedRead)], f.allowed
	} else {
		f.blocks = 0 // It must never reach the limit.
	}
	charged, before := f.inBlock, f.blocks
	n, err := c.readPart(p, func(data []byte) int { return f.scan(c, data, limit) })
	if f.tooMany {
		c.account.Waste(headerBlockCost)
		return 0, errTooManyHeaders
	}
	if c.life.Err() != nil {
		return 0, net.ErrClosed // These calls would no longer count.
	}
	if f.blocks != before {
		f.hold.Release()
		charged = false
	}
	if f.inBlock && !charged {
		c.account.Charge(&f.hold, headerBlockCost)
	}
	return n, err
}
