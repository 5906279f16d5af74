package silence

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// looks is how often a connection is looked at within Options.Limit. Looks are counted instead of time, so that a pause of
	// this process is not held against the other side.
	looks = 4
	// writePiece is the most that is written at once, so that a long write shows its progress.
	writePiece = 256 << 10
)

// Options say how a connection is watched. All are required.
type Options struct {
	// Limit is the longest silence. It can be exceeded by a quarter, and a ping has three quarters of it for its answer.
	Limit time.Duration
	// Awaited reports whether anybody waits for an answer. Otherwise no ping is sent.
	Awaited func() bool
	// Ping makes the other side send something. It may block until ctx ends.
	Ping func(ctx context.Context)
	// Silent is called before a silent connection is closed.
	Silent func()
}

// Conn is a connection that closes itself when it has been silent for too long. It allows one Write at a time.
type Conn struct {
	net.Conn
	stop  context.CancelFunc
	heard atomic.Bool // since the last look
	write atomic.Int32
}

// The states of Conn.write.
const (
	notWriting = iota
	writing
	// blocked: a look has found the write in progress.
	blocked
)

// Watch watches conn until it is closed or fails.
func Watch(conn net.Conn, o Options) *Conn {
	ctx, stop := context.WithCancel(context.Background())
	c := &Conn{Conn: conn, stop: stop}
	go c.watch(ctx, o)
	return c
}

func (c *Conn) watch(ctx context.Context, o Options) {
	quiet := 0
	for pace.Sleep(ctx, cadence.Until(o.Limit/looks)) {
		c.write.CompareAndSwap(writing, blocked)
		// A ping is followed up even if all callers give up meanwhile, or those with short deadlines would never get a new connection.
		if c.heard.Swap(false) || (quiet == 0 && !o.Awaited()) {
			quiet = 0
			continue
		}
		quiet++
		switch quiet {
		case 1:
			go o.Ping(ctx)
		case looks:
			o.Silent()
			_ = c.Close() // Its users get the errors.
		}
	}
}

func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.heard.Store(true)
	}
	if err != nil {
		c.stop()
	}
	return n, err
}

// Write takes the end of a blocked write as a sign of life, since the other side has made room, and a ping may be queued
// behind much more. Any other write proves nothing, because the kernel also buffers data for a dead connection.
func (c *Conn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		c.write.Store(writing)
		var n int
		n, err = c.Conn.Write(p[written:min(written+writePiece, len(p))])
		written += n
		if c.write.Swap(notWriting) == blocked {
			c.heard.Store(true)
		}
	}
	return written, err
}

func (c *Conn) Close() error {
	c.stop()
	return c.Conn.Close()
}
