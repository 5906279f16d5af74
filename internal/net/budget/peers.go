package budget

import "sync"

// Peers limits the responses that wait to be sent to other nodes. Unlike a Pool, it never closes a connection, because that
// carries the calls of many clients. It is safe for concurrent use.
type Peers struct {
	mu   sync.Mutex
	free int64
	held map[string]int64
}

// NewPeers returns a limit that is as large as the share for transfers in a budget of nodeBytes.
func NewPeers(nodeBytes int64) *Peers {
	return &Peers{free: nodeBytes / shares, held: map[string]int64{}}
}

// Take holds n bytes for a peer, and reports whether they fit. A peer gets more only while it holds less than is free, so one that
// stalls leaves room for the others. Its first response always fits.
func (p *Peers) Take(peer string, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if held := p.held[peer]; held > 0 && held+int64(n) > p.free {
		return false
	}
	p.held[peer] += int64(n)
	p.free -= int64(n)
	return true
}

// Release undoes a Take.
func (p *Peers) Release(peer string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free += int64(n)
	if p.held[peer] -= int64(n); p.held[peer] == 0 {
		delete(p.held, peer)
	}
}
