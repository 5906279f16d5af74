package link

import (
	"context"
	"time"
)

// Starter can begin the calls of one connection without a goroutine for each.
type Starter interface {
	// Start is offered a request on the goroutine that reads the connection, so it should not block. method and message are valid
	// only until it returns, and a timeout of zero means none. If it returns true, it must use reply, once. Otherwise the call goes to its
	// handler. ctx ends with the connection: a started call cannot be cancelled.
	Start(ctx context.Context, method, message []byte, timeout time.Duration, reply Reply) bool
}

// Reply is the way back to the client of a started call.
type Reply struct {
	conn *serverConn
	call uint64
}

// Send answers with an encoded message, or with err unless that is nil. It does not block, whatever the client does.
func (r Reply) Send(message []byte, err error) {
	k := kindResponse
	if err != nil {
		k, message = kindError, encodeError(err)
	}
	c := r.conn
	if mine, _ := c.enqueue(k, r.call, [][]byte{message}); !mine || c.writeNow() {
		c.callEnds()
		return
	}
	go func() {
		defer c.callEnds()
		c.mu.Lock()
		_ = c.flush()
	}()
}

// start offers the body of a request to the Starter, and reports whether that has taken it.
func (c *serverConn) start(call uint64, body []byte) bool {
	// A large credential has to be counted for each call.
	if c.starter == nil || c.authBytes > freeAuthBytes {
		return false
	}
	timeout, method, message, err := parseRequest(body)
	if err != nil {
		return false
	}
	c.callBegins()
	if !c.starter.Start(c.authorized, method, message, timeout, Reply{c, call}) {
		c.callEnds()
		return false
	}
	return true
}
