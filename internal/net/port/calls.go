package port

import (
	"sync"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

const (
	// freeCallCost is the part of its headers that belongs to the fixed cost of a call, so that ordinary calls need no accounting.
	freeCallCost = 6 << 10
	// unauthenticatedCallCost is that fixed cost. Limits on calls in flight cover it for those who are let in.
	unauthenticatedCallCost = 16 << 10
	// endedCallCost is the memory of a call that only waits for its status to be written.
	endedCallCost = 2 << 10
)

// calls has the gRPC calls of a connection that count against the budget. They do so from their headers until their last frame,
// whatever their method is, and whether or not a handler ever sees them.
type calls struct {
	mu   sync.Mutex
	open map[uint32]call // by stream
}

type call struct{ fixed, headers budget.Reservation }

// beginCall counts a call whose headers take headerCost bytes.
func (c *Conn) beginCall(stream uint32, headerCost int) {
	c.Queued(endedCallCost + headerCost)
	if headerCost <= freeCallCost && !c.Unauthenticated() {
		return
	}
	s := &c.calls
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, twice := s.open[stream]; twice {
		return // gRPC closes the connection.
	}
	begun := call{headers: c.account.Keep(headerCost - freeCallCost)}
	if c.Unauthenticated() {
		begun.fixed = c.account.Keep(unauthenticatedCallCost)
	}
	if s.open == nil {
		s.open = map[uint32]call{}
	}
	s.open[stream] = begun
}

func (s *calls) end(stream uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := s.open[stream]; ok {
		c.fixed.Release()
		c.headers.Release()
		delete(s.open, stream)
	}
}

// trust stops counting what only unauthenticated clients pay for.
func (s *calls) trust() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream, c := range s.open {
		c.fixed.Release()
		s.open[stream] = c
	}
}

// HTTP2WriteBuffer must be the size of gRPC's write buffer. gRPC writes less than that only when its queue is empty.
const HTTP2WriteBuffer = 64 << 10

// Failed counts a gRPC call whose error of n bytes is about to be queued, until the queue is empty. That has no timeout of its
// own, because nothing is written if the client cancels the call first. HTTP/1 has no such queue.
func (c *Conn) Failed(n int) {
	if c.headers.limited {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n += endedCallCost; c.failed == (budget.Reservation{}) {
		c.failed = c.account.Keep(n)
	} else {
		c.account.Charge(&c.failed, n)
	}
}
