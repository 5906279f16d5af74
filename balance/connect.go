package balance

import (
	"sync"
	"sync/atomic"
	"time"
)

// Connections opens and closes connections for a balancer. Its methods must
// return immediately and must not call the balancer. They can call
// Node.Connected later, from another goroutine.
type Connections interface {
	// Connect asks for a connection to be opened before the next request needs
	// it, because the endpoint has entered the aperture, or was unreachable and
	// can be tried again. Afterwards, Node.Connected must be called with the
	// result.
	Connect(n *Node)
	// Release reports that the endpoint is outside the aperture and has been
	// idle for a long time, so its connection can be closed. The endpoint stays
	// in the set and may be selected again.
	Release(n *Node)
}

// Connected reports the result of Connections.Connect. It can also be called
// for connections that the balancer did not ask for.
func (n *Node) Connected(ok bool) {
	if !n.b.judges {
		return
	}
	o := Success
	if !ok {
		o = Unreachable
	}
	n.judge(o, n.b.config.Clock(), wordTerm(n.word.Load()))
}

// warm asks for connections to what came into the aperture. b.mu must be held.
func (b *Balancer) warm(a Aperture) {
	if b.config.Connections == nil {
		return
	}
	before := b.inWindow
	list := (*b.dist.Load()).entries()
	b.inWindow = make(map[*Node]bool, len(list))
	for i := range list {
		n := list[i].node
		b.inWindow[n] = true
		if !a.Lazy && !before[n] {
			b.config.Connections.Connect(n)
		}
	}
}

// inAperture returns a function that reports whether a node is in the aperture
// as it is now. With other policies, all nodes are.
func (b *Balancer) inAperture() func(*Node) bool {
	if b.band == nil {
		return func(*Node) bool { return true }
	}
	inside := map[*Node]bool{}
	for _, e := range (*b.dist.Load()).entries() {
		inside[e.node] = true
	}
	return func(n *Node) bool { return inside[n] }
}

// expire releases what is outside of the aperture and idle. b.mu must be held.
func (b *Balancer) expire(a Aperture, now time.Duration) {
	inAperture := b.inAperture()
	for _, n := range b.nodes {
		used := n.lastUsed.Load()
		if inAperture(n) || used == 0 || n.Load() > 0 || now-time.Duration(used) < a.Idle {
			continue
		}
		if n.lastUsed.CompareAndSwap(used, 0) {
			b.count.expired.Add(1)
			delete(b.inWindow, n)
			b.config.Connections.Release(n)
		}
	}
}

// RecordConnect adds an attempt to open a connection to the statistics. Unlike
// Connected, it has no effect on the health of the node.
func (n *Node) RecordConnect(took time.Duration, ok bool) {
	n.b.count.connects.add(took, ok)
	now := n.b.config.Clock()
	n.mu.Lock()
	defer n.mu.Unlock()
	switch h := &n.health; {
	case ok:
		h.failedConnects = 0
	case h.failedConnects == 0:
		h.failedConnects, h.unreachableSince = 1, now
	default:
		h.failedConnects++
	}
}

// SlowConnect is the time after which the adapters stop counting an attempt to
// connect towards a ConnectLimit, so that a few addresses that do not answer
// cannot block all others.
const SlowConnect = time.Second

// ConnectLimit limits how many connections are being opened at the same time.
// Use NewConnectLimit to create one. It is safe for concurrent use, and
// balancers can share it.
type ConnectLimit struct {
	slots   chan struct{}
	waiting atomic.Int64
	waited  atomic.Int64 // nanoseconds
}

// NewConnectLimit creates a limit of n attempts. If n is less than 1, it counts
// as 1.
func NewConnectLimit(n int) *ConnectLimit {
	return &ConnectLimit{slots: make(chan struct{}, max(n, 1))}
}

// Acquire waits until an attempt may start, or returns false when cancel is
// closed. Call release when the attempt has ended; further calls do nothing.
func (l *ConnectLimit) Acquire(cancel <-chan struct{}) (release func(), ok bool) {
	began := SystemClock()
	l.waiting.Add(1)
	defer func() {
		l.waiting.Add(-1)
		l.waited.Add(int64(SystemClock() - began))
	}()
	select {
	case l.slots <- struct{}{}:
		return sync.OnceFunc(func() { <-l.slots }), true
	case <-cancel:
		return nil, false
	}
}
