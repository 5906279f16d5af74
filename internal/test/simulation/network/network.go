package network

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// never is later than any event.
const never = time.Duration(math.MaxInt64)

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	// Bandwidth is the bytes per second of each connection in each direction, or 0 for no limit. Set it before the first use.
	Bandwidth int

	now     func() time.Duration
	latency time.Duration

	mu     sync.Mutex // guards all hosts and sockets too
	random *rand.Rand
	hosts  map[netip.Addr]*Host
	conns  []*connection
	faults []*Fault
}

// New returns a network on which a packet takes from latency to twice as long. now is a clock that all its users share.
func New(now func() time.Duration, latency time.Duration, seed uint64) *Network {
	return &Network{now: now, latency: latency, random: rand.New(rand.NewPCG(seed, 0)), hosts: map[netip.Addr]*Host{}}
}

// delay draws the time of a packet between two hosts.
func (n *Network) delay(from, to *Host) time.Duration {
	latency := n.latency
	if from == to {
		latency = 10 * time.Microsecond
	}
	return latency + time.Duration(n.random.Int64N(int64(latency)+1))
}

// Effect is what a Fault does.
type Effect int

const (
	// Drop loses the packets in one direction. That stalls all connections between the two hosts, whoever has opened them.
	Drop Effect = iota
	// Silence stalls the connections that From opens to To, as a firewall does. Those that To opens work in both directions.
	Silence
	// Refuse resets and refuses those connections.
	Refuse
	// AcceptAndClose closes them, and each new one as soon as it is accepted, as a proxy without a backend does.
	AcceptAndClose
)

// A Fault affects the traffic from one host to another, on existing connections too.
type Fault struct {
	From, To *Host
	Effect   Effect
	// Port limits the effects other than Drop to one port of To. 0 is all TCP ports.
	Port uint16
}

// Inject begins some faults, and returns the function that ends them.
func (n *Network) Inject(faults ...Fault) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var own []*Fault
	for _, f := range faults {
		own = append(own, &f)
	}
	n.faults = append(n.faults, own...)
	n.review()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults = slices.DeleteFunc(n.faults, func(f *Fault) bool { return slices.Contains(own, f) })
		n.review()
	}
}

// Forget stalls some of the connections between two hosts for good, as a firewall does that has lost track of them. New ones work.
func (n *Network) Forget(a, b *Host, which func() bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		between := (c.client.host == a && c.server.host == b) || (c.client.host == b && c.server.host == a)
		if between && which() {
			c.forgotten = true
		}
	}
	n.review()
}

// CanCall reports whether nothing keeps one host from connecting to a port of another.
func (n *Network) CanCall(from, to *Host, port uint16) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, affected := n.effect(from, to, port)
	return !affected
}

// drops reports whether packets are lost on their way from one host to another.
func (n *Network) drops(from, to *Host) bool {
	return from.off || to.off || slices.ContainsFunc(n.faults, func(f *Fault) bool { return f.Effect == Drop && f.From == from && f.To == to })
}

// effect returns what happens to a connection that one host opens to a port of another. It is never Drop.
func (n *Network) effect(from, to *Host, port uint16) (e Effect, affected bool) {
	if n.drops(from, to) || n.drops(to, from) {
		return Silence, true
	}
	for _, f := range n.faults {
		if f.From == from && f.To == to && (f.Port == 0 || f.Port == port) {
			return f.Effect, true
		}
	}
	return 0, false
}

// review applies a change of faults or power to the connections.
func (n *Network) review() {
	n.conns = slices.DeleteFunc(n.conns, (*connection).finished)
	for _, c := range n.conns {
		c.review()
	}
}

// An alarm lets one goroutine at a time sleep until a moment that others can change meanwhile.
type alarm struct {
	timer    *time.Timer
	sleeping bool
}

// sleep releases the network's lock until the given time.
func (a *alarm) sleep(n *Network, until time.Duration) {
	if a.timer == nil {
		a.timer = time.NewTimer(time.Hour)
	}
	a.sleeping = true
	a.move(n, until)
	n.mu.Unlock()
	<-a.timer.C
	n.mu.Lock()
	a.sleeping = false
}

// move changes the end of the sleep, if there is one.
func (a *alarm) move(n *Network, until time.Duration) {
	switch {
	case !a.sleeping:
	case until == never:
		a.timer.Stop()
	default:
		a.timer.Reset(until - n.now())
	}
}

// deadline converts a caller's time, whose clock may differ from the network's.
func (n *Network) deadline(t time.Time) time.Duration {
	if t.IsZero() {
		return never
	}
	return n.now() + min(time.Until(t), never/2)
}
