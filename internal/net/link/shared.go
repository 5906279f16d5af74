package link

import (
	"context"
	"runtime"
	"time"
)

// A shared connection carries the calls of many clients from one node to another. None of them may be held up by a write that
// is not its own, and more frames are usually about to follow. So a goroutine writes, after it has let the others add theirs.

// sharedUnsent is how much may wait before large frames stay with their callers, whose memory is counted.
const sharedUnsent = 1 << 20

// flushSoon is flush for a shared connection.
func (c *conn) flushSoon() {
	c.writing = true
	c.mu.Unlock()
	go func() {
		runtime.Gosched()
		c.mu.Lock()
		_ = c.flush() // An error ends the connection.
	}()
}

// sendMessage is send for a request or response of n bytes. It fails only if ctx ends before there is room for it.
func (c *conn) sendMessage(ctx context.Context, k kind, call uint64, n int, parts [][]byte) error {
	if c.large != nil && n > maxSpare {
		select {
		case c.large <- struct{}{}:
			defer func() { <-c.large }()
		case <-ctx.Done():
			return ctx.Err()
		}
		for c.congested() {
			select {
			case <-c.taken:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	_ = c.send(k, call, parts...) // A failure ends the connection, and with it all calls.
	return nil
}

func (c *conn) congested() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting > sharedUnsent && c.werr == nil
}

// madeRoom wakes the large frame that waits, if there is one.
func (c *conn) madeRoom() {
	select {
	case c.taken <- struct{}{}:
	default:
	}
}

// Ready reports whether there is a connection. If not, it begins to make one, unless that has just failed.
func (c *Client) Ready() bool {
	if c.live.Load() != nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && c.dialing == nil && c.live.Load() == nil && time.Now().After(c.retryAt) {
		c.beginDial()
	}
	return false
}
