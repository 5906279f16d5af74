package balance

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// These are the defaults of Ping.
const (
	DefaultPingInterval = 5 * time.Second
	DefaultPingTimeout  = 4 * time.Second
)

// Ping configures a detector of endpoints that have stopped answering, even
// though their connections look healthy. An endpoint that fails a ping is Busy
// until it answers one. Tick starts the pings. With the Aperture policy, only
// the endpoints in the aperture and those that have failed a ping are pinged.
type Ping struct {
	// Interval is the time between pings of an endpoint, and Timeout the time
	// that it has to answer. Both are 1 ms to 1 h. The defaults are 5 s and 4 s.
	Interval, Timeout time.Duration
	// Send starts a ping and returns immediately. It must ensure that done is
	// called once, within the timeout: with Success if the endpoint answered,
	// Ignored if the ping could not be tried, and otherwise Failure. Until then,
	// the endpoint is not pinged again.
	Send func(n *Node, timeout time.Duration, done func(Outcome))
}

func (p Ping) withDefaults() Ping {
	p.Interval, p.Timeout = cmp.Or(p.Interval, DefaultPingInterval), cmp.Or(p.Timeout, DefaultPingTimeout)
	return p
}

func (p Ping) check() error {
	switch {
	case min(p.Interval, p.Timeout) < time.Millisecond || max(p.Interval, p.Timeout) > time.Hour:
		return fmt.Errorf("balance: ping interval is %v and timeout %v; both must be between 1ms and 1h", p.Interval, p.Timeout)
	case p.Send == nil:
		return errors.New("balance: ping has no Send function")
	}
	return nil
}

// ping starts a round of pings if one is due, and returns the time until the next.
func (b *Balancer) ping(now time.Duration) time.Duration {
	p := b.config.Ping
	due := b.nextPing.Load()
	if int64(now) >= due && b.nextPing.CompareAndSwap(due, int64(now+p.Interval)) {
		inAperture := b.inAperture()
		for _, n := range *b.all.Load() {
			if n.beginPing(inAperture(n)) {
				p.Send(n, p.Timeout, func(o Outcome) { n.endPing(o, now) })
			}
		}
	}
	return time.Duration(b.nextPing.Load()) - now
}

// beginPing reports whether to ping the node. A silent node has left a random
// aperture, and only a ping can bring it back.
func (n *Node) beginPing(inAperture bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &n.health
	if h.pinging || !inAperture && !h.silent {
		return false
	}
	h.pinging = true
	return true
}

func (n *Node) endPing(o Outcome, began time.Duration) {
	b, h := n.b, &n.health
	took := b.config.Clock() - began
	n.mu.Lock()
	h.pinging = false
	if o != Ignored {
		b.count.pings.add(took, o == Success)
		if o != Success && !h.silent {
			b.count.markedSilent.Add(1)
		}
		h.silent = o != Success
	}
	changed := n.publish()
	n.mu.Unlock()
	if changed {
		b.statusChanged(n)
	}
}

func (n *Node) silent() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.health.silent
}
