package balance

import (
	"slices"
	"time"
)

// Pick is the endpoint that was selected for a request.
type Pick struct {
	node  *Node
	start time.Duration
	term  uint8 // of the node when the request began; see health.go
	spare bool
}

// Spare reports whether PickAvoiding may have gone outside the aperture, where the endpoint may not have a
// connection yet.
func (p Pick) Spare() bool { return p.spare }

// Node returns the selected node.
func (p Pick) Node() *Node { return p.node }

// Value returns the Value of the selected endpoint.
func (p Pick) Value() any { return p.node.endpoint.Value }

// Address returns the address of the selected endpoint.
func (p Pick) Address() string { return p.node.endpoint.Address }

// Pick selects an endpoint for a request. The caller must call Done exactly
// once when the request has ended, whatever its result. The error is
// ErrNoEndpoints or ErrClosed. Pick never waits.
func (b *Balancer) Pick() (Pick, error) {
	now := b.beforePick()
	for {
		d := *b.dist.Load()
		n := b.draw(d, now)
		if n == nil {
			return Pick{}, b.none()
		}
		if term, ok := b.acquire(n, now, true); ok {
			return Pick{n, now, term, false}, nil
		}
	}
}

// PickAvoiding is like Pick, but prefers an open endpoint that is not in avoid.
// Use it to retry a request. Other replicas of the addresses in avoid come second.
// If an aperture has no other open address, it selects one outside. After an endpoint on
// probation, it prefers one that is listed.
func (b *Balancer) PickAvoiding(avoid []*Node) (Pick, error) {
	if len(avoid) == 0 {
		return b.Pick()
	}
	now := b.beforePick()
	if last := avoid[len(avoid)-1]; last != nil && last.onProbation() {
		// Discovery was right about this one, so the others that it dropped are probably gone too.
		if n := b.spare(avoid, true); n != nil {
			if term, ok := b.acquire(n, now, false); ok {
				return Pick{n, now, term, b.band != nil}, nil
			}
		}
	}
	d := *b.dist.Load()
	for range b.effort {
		if b.heaps != nil {
			break // its draws count already and would give the same again
		}
		n := d.draw(now)
		if n == nil {
			return Pick{}, b.none()
		}
		if wordOpen(n.word.Load()) && !slices.ContainsFunc(avoid, n.sameAddress) {
			if term, ok := b.acquire(n, now, false); ok {
				return Pick{n, now, term, false}, nil
			}
		}
	}
	// Draws may meet the same few again and again; now look at all.
	entries := d.entries()
	if len(entries) > 0 {
		var best *entry
		var bestScore float64
		var bestIsReplica bool
		start := int(b.config.Rand()>>32) % len(entries)
		for i := range entries {
			e := &entries[(start+i)%len(entries)]
			w := e.node.word.Load()
			if !wordOpen(w) || slices.Contains(avoid, e.node) {
				continue
			}
			s, replica := b.metric.score(b, e, w, now), slices.ContainsFunc(avoid, e.node.sameAddress)
			if best == nil || bestIsReplica && !replica || bestIsReplica == replica && s < bestScore {
				best, bestScore, bestIsReplica = e, s, replica
			}
		}
		if b.band != nil && (best == nil || bestIsReplica) {
			if n := b.spare(avoid, false); n != nil {
				if term, ok := b.acquire(n, now, false); ok {
					return Pick{n, now, term, true}, nil
				}
			}
		}
		if best != nil {
			if term, ok := b.acquire(best.node, now, false); ok {
				return Pick{best.node, now, term, false}, nil
			}
		}
	}
	return b.Pick()
}

// CanAvoid reports whether there is an open endpoint whose address is not in avoid.
func (b *Balancer) CanAvoid(avoid []*Node) bool { return b.spare(avoid, false) != nil }

// spare returns an open node whose address is not in avoid, or nil. Each client keeps to its own
// random order, so that it needs few extra connections and all clients together spread out.
func (b *Balancer) spare(avoid []*Node, listedOnly bool) (first *Node) {
	for _, n := range *b.all.Load() {
		if listedOnly && n.onProbation() {
			continue
		}
		if (first == nil || n.token < first.token) && n.Status() == Open && !slices.ContainsFunc(avoid, n.sameAddress) {
			first = n
		}
	}
	return first
}

func (b *Balancer) none() error {
	if b.closed.Load() {
		return ErrClosed
	}
	return ErrNoEndpoints
}

// beforePick reads the clock if anything needs it, and ends ejections that are over.
func (b *Balancer) beforePick() time.Duration {
	wake := b.nextWake.Load()
	if wake == never && !b.timedPick {
		return 0
	}
	now := b.config.Clock()
	if int64(now) >= wake {
		b.wakeNodes(now)
	}
	return now
}

// draw makes up to effort draws for an open node. If there is none it panics: one
// more draw from a distributor that knows the newest statuses, whatever comes.
func (b *Balancer) draw(d distributor, now time.Duration) *Node {
	for range b.effort {
		n := d.draw(now)
		if n == nil {
			return nil
		}
		if wordOpen(n.word.Load()) {
			return n
		}
	}
	d = *b.dist.Load()
	n := d.draw(now)
	// Panic guards against a wrong suspicion, but silence is checked again with every ping.
	if b.effort > 0 && b.config.Ping != nil && n != nil && n.silent() {
		if open := b.anyOpen(d.entries()); open != nil {
			return open
		}
	}
	if b.heaps == nil {
		b.count.panicked.Add(1)
	}
	return n
}

// anyOpen returns a random open node among entries, or nil.
func (b *Balancer) anyOpen(entries []entry) (chosen *Node) {
	var open uint64
	for i := range entries {
		if n := entries[i].node; n.Status() == Open {
			if open++; (b.config.Rand()>>32)%open == 0 {
				chosen = n
			}
		}
	}
	return chosen
}

// acquire counts the request on the node and returns the node's term. ok is
// false, and nothing is counted, when the node has been removed meanwhile. drawn says that the node was just
// drawn, so that a heap has counted it.
func (b *Balancer) acquire(n *Node, now time.Duration, drawn bool) (term uint8, ok bool) {
	if b.heaps != nil && !drawn {
		b.heaps.take(n)
	}
	w := n.word.Add(oneRequest)
	if w&(flagRemoved|flagProbe) != 0 {
		if w&flagRemoved != 0 {
			b.release(n)
			return 0, false
		}
		n.begin()
	}
	if b.band != nil {
		n.lastUsed.Store(int64(max(now, 1)))
		b.band.sample(b, now, 0.5)
	}
	return wordTerm(w), true
}

// release takes a request off the node.
func (b *Balancer) release(n *Node) {
	if b.heaps != nil {
		b.heaps.release(n)
	}
	w := n.word.Add(^uint64(oneRequest - 1))
	if w&(flagRemoved|loadMask) == flagRemoved {
		b.drained(n)
	}
}

// drained tells that a removed node has no more requests, once.
func (b *Balancer) drained(n *Node) {
	if n.drained.CompareAndSwap(false, true) {
		b.hook(b.config.OnDrained, n)
	}
}

// Done reports the result of the request. It reads the clock once if the
// configuration requires the time.
func (p Pick) Done(o Outcome) {
	n := p.node
	b := n.b
	judge := b.judges && (o != Success || !n.clean.Load())
	var now time.Duration
	if judge || b.timedDone {
		now = b.config.Clock()
	}
	if wordLoad(n.word.Load()) == 0 {
		return // Done was called twice; once more would count below zero.
	}
	o = min(o, Ignored)
	n.results[o].Add(1)
	if b.timed {
		b.metric.observe(b, n, o, now-p.start, now)
	}
	if b.bias > 0 && o != Ignored {
		n.observeResult(o != Success, now, b.tau)
	}
	if judge {
		n.judge(o, now, p.term)
	}
	b.release(n)
	if b.band != nil && b.band.window == 0 {
		b.band.sample(b, now, 0)
	}
}
