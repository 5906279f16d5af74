package port

import (
	"runtime"
	"time"
)

// yieldEvery is how many frames a connection may take before others get the processor.
const yieldEvery = 64

// Pace is Pause for a server that calls it before each frame. It also holds unauthenticated clients to the rate that they have with gRPC.
func (c *Conn) Pace() error {
	n := c.paced
	c.paced++
	if n%unauthenticatedCalls == 0 && c.Unauthenticated() {
		return c.awaitTurn()
	}
	if n%yieldEvery == 0 {
		// A reader that always finds more would start thousands of calls before any of them can end.
		runtime.Gosched()
	}
	return c.Pause()
}

// awaitTurn waits until an unauthenticated client may begin unauthenticatedCalls more calls.
func (c *Conn) awaitTurn() error {
	select {
	case <-time.After(time.Until(c.nextTurn)):
	case <-c.trusted:
	case <-c.life.Done():
	}
	err := c.Pause()
	c.nextTurn = time.Now().Add(unauthenticatedPeriod)
	return err
}
