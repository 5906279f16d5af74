package port

import (
	"math"
	"net"
	"time"

	"github.com/switchyard-dev/switchyard/internal/budget"
)

// From RFC 9113.
const (
	http2PrefaceBytes               = 24
	frameHeadBytes                  = 9
	frameHeaders, frameContinuation = 1, 9
	flagEndHeaders                  = 4
)

const (
	// headerBlockCost is the memory of unfinished headers. Their length says little, because one byte can stand for a whole field.
	headerBlockCost = 128 << 10
	// A stranger may begin strangerCalls in each strangerPeriod. gRPC starts a goroutine for every call that it reads, and would
	// read thousands before the first one is refused.
	strangerCalls  = 16
	strangerPeriod = 50 * time.Millisecond
	// strangerRead leaves what a stranger sends beyond that in the kernel.
	strangerRead = 4 << 10
)

// frames follows the frames that an HTTP/2 client sends, because gRPC tells nobody about a call until its headers are complete.
// Only the goroutine that reads uses it.
type frames struct {
	head    [frameHeadBytes]byte
	filled  int  // bytes of the next head
	skip    int  // bytes until the next head
	inBlock bool // A block of headers has begun and not ended.
	ending  bool // It ends with the current frame.
	blocks  int  // that have ended

	hold    budget.Hold // for an unfinished block
	allowed int         // the value of blocks at which a stranger has to wait
	renewal time.Time   // when it may go on
}

// scan follows p until limit blocks have ended in all, and returns how many bytes that took.
func (f *frames) scan(p []byte, limit int) (n int) {
	for n < len(p) && f.blocks < limit {
		if f.skip == 0 {
			copied := copy(f.head[f.filled:], p[n:])
			n += copied
			if f.filled += copied; f.filled < frameHeadBytes {
				break
			}
			f.filled, f.skip = 0, int(f.head[0])<<16|int(f.head[1])<<8|int(f.head[2])
			if kind := f.head[3]; kind == frameHeaders || kind == frameContinuation {
				f.inBlock, f.ending = true, f.head[4]&flagEndHeaders != 0
			}
		}
		skipped := min(f.skip, len(p)-n)
		n += skipped
		if f.skip -= skipped; f.skip == 0 && f.ending {
			f.inBlock, f.ending = false, false
			f.blocks++
		}
	}
	return n
}

// readHTTP2 counts unfinished headers as a transfer, and paces the calls of strangers.
func (c *Conn) readHTTP2(p []byte) (int, error) {
	f, limit := c.frames, math.MaxInt
	if c.Stranger() {
		if f.blocks == f.allowed {
			select {
			case <-time.After(time.Until(f.renewal)):
			case <-c.trusted:
			case <-c.life.Done():
				return 0, net.ErrClosed
			}
			c.pause()
			f.allowed, f.renewal = f.blocks+strangerCalls, time.Now().Add(strangerPeriod)
		}
		p, limit = p[:min(len(p), strangerRead)], f.allowed
	} else {
		f.blocks = 0 // It must never reach the limit.
	}
	charged, before := f.inBlock, f.blocks
	n, err := c.readPart(p, func(data []byte) int { return f.scan(data, limit) })
	if f.blocks != before {
		f.hold.Release()
		charged = false
	}
	if f.inBlock && !charged {
		c.account.Charge(&f.hold, headerBlockCost)
	}
	return n, err
}
