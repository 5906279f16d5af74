package port

import (
	"cmp"
	"container/list"
	"net/netip"
)

const (
	// evictionChoice is how many connections are compared to close one.
	evictionChoice = 64
	// newcomerShare is the part of a limit that owners cannot keep for themselves. Without it, each new connection to a full port
	// would displace the previous one before that could show its credential.
	newcomerShare = 16
)

// group counts the connections that share a limit: those of the port, or of an address. The port's lock protects it.
type group struct {
	open, idle int
	owned      map[*Conn]struct{}
	perOwner   map[string]int
}

func newGroup() *group { return &group{owned: map[*Conn]struct{}{}, perOwner: map[string]int{}} }

func (g *group) remove(c *Conn) {
	g.open--
	delete(g.owned, c)
	if g.perOwner[c.owner] > 1 {
		g.perOwner[c.owner]--
	} else {
		delete(g.perOwner, c.owner)
	}
}

// surplus returns a recent connection of the owner that has the most, unless enough connections of the full group are idle. It
// looks at a random sample, in which an owner that crowds others out is all but certain to appear. Nobody loses their only one.
func (g *group) surplus() (found *Conn) {
	if g.idle > g.open/newcomerShare {
		return nil
	}
	seen := 0
	for c := range g.owned {
		if n := g.perOwner[c.owner]; n > 1 && (found == nil || cmp.Or(cmp.Compare(n, g.perOwner[found.owner]), cmp.Compare(c.serial, found.serial)) > 0) {
			found = c
		}
		if seen++; seen == evictionChoice {
			break
		}
	}
	return found
}

// roomFor returns the limit that a new connection of an address would exceed, if any, and the connection that gives way to it, if
// any. Its caller holds the lock.
func (p *Port) roomFor(address netip.Addr) (limit string, evicted *Conn) {
	// Whoever has reached the limit per address makes room among their own connections, not among those of others.
	if g := p.perAddress[address]; g != nil && g.open >= p.opts.MaxConnsPerAddress {
		return "address", cmp.Or(g.surplus(), p.longestSilent(address))
	}
	if p.all.open >= p.opts.MaxConns {
		return "all", cmp.Or(p.all.surplus(), p.mostDispensable(&p.silent))
	}
	return "", nil
}

// longestSilent returns the connection of an address that has been silent for longest. Its
// caller holds the lock.
func (p *Port) longestSilent(of netip.Addr) *Conn {
	for e := p.silent.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*Conn); c.address == of {
			return c
		}
	}
	return nil
}

// mostDispensable returns an early connection in a list whose address has many, so that a flood
// displaces itself and not the handshakes of others. Its caller holds the lock.
func (p *Port) mostDispensable(among *list.List) (found *Conn) {
	for e, n := among.Front(), 0; e != nil && n < evictionChoice; e, n = e.Next(), n+1 {
		if c := e.Value.(*Conn); found == nil || c.neighbours.open > found.neighbours.open {
			found = c
		}
	}
	return found
}

// setIdle adds a connection to the silent ones, or removes it. Its caller holds the lock.
func (p *Port) setIdle(c *Conn, idle bool) {
	if idle == (c.silent != nil) {
		return
	}
	change := 1
	if idle {
		c.silent = p.silent.PushBack(c)
	} else {
		p.silent.Remove(c.silent)
		c.silent, change = nil, -1
	}
	p.all.idle += change
	c.neighbours.idle += change
}
