package balance

import (
	"sync"
	"sync/atomic"
	"time"
)

// A node's word holds all that a draw needs to know, so that two nodes are
// compared with one load each:
//
//	bits 62–63  how bad its status is: 0 open, 1 busy, 2 closed
//	bits 8–39   outstanding requests
//	bits 2–7    term: counts when the node was ejected or might be tried again
//	bits 0–1    flags
//
// Term and flags are not compared.
//
// So word >> loadShift of a better node is lower: status first, then load.
const (
	flagRemoved = 1 << 0 // no longer in the set
	flagProbe   = 1 << 1 // the next request is a probe
	termShift   = 2
	termMask    = (1<<6 - 1) << termShift
	loadShift   = 8
	oneRequest  = 1 << loadShift
	loadMask    = (1<<32 - 1) << loadShift
	statusShift = 62
)

func wordStatus(w uint64) Status { return Open - Status(w>>statusShift) }
func wordLoad(w uint64) int      { return int(w & loadMask >> loadShift) }
func wordTerm(w uint64) uint8    { return uint8(w & termMask >> termShift) }
func wordOpen(w uint64) bool     { return w>>statusShift == 0 }

// Outcome is the result of a request, as far as the endpoint is concerned.
type Outcome uint8

const (
	// Success means that the endpoint worked correctly. The answer can still be
	// an application error.
	Success Outcome = iota
	// Failure means that the endpoint failed or did not answer in time.
	Failure
	// Refused means that the endpoint did not accept the request. It counts as
	// a failure for the health of the endpoint.
	Refused
	// Unreachable means that a connection to the endpoint could not be
	// established.
	Unreachable
	// Ignored says nothing about the endpoint, for example because the caller
	// cancelled the request.
	Ignored

	outcomes = iota
)

func (o Outcome) String() string {
	return [...]string{"success", "failure", "refused", "unreachable", "ignored"}[min(o, Ignored)]
}

// Node is an endpoint in a balancer, with its load and history. It exists from
// the Update that adds it until it has been removed and its last request has
// finished.
type Node struct {
	// Written by every request; the first 64 bytes share a cache line.
	word    atomic.Uint64
	cost    atomic.Uint64 // PeakEWMA; see load.go
	stamp   atomic.Int64  // of the last observation
	results [outcomes]atomic.Uint64

	failing   atomic.Uint64 // recent share of failures, float64 bits; see load.go
	failStamp atomic.Int64
	zero      atomic.Uint64 // picks at which both choices were idle
	lastUsed  atomic.Int64  // for expiry; 0 never, or expired since
	clean     atomic.Bool   // successes need not be judged; see health.go
	drained   atomic.Bool

	probationEnd atomic.Int64 // never, while the node is listed

	b        *Balancer
	endpoint Endpoint
	token    uint32    // its place in the random aperture
	weight   float64   // under b.mu
	order    int       // its place in the common order; under b.mu
	heap     heapPlace // under the lock of the heaps

	mu     *sync.Mutex // shared by the replicas of an address
	health health
}

// Endpoint returns the endpoint as it was passed to Update, with the weight
// that it had when it was added.
func (n *Node) Endpoint() Endpoint { return n.endpoint }

// Address returns the address of the endpoint.
func (n *Node) Address() string { return n.endpoint.Address }

func (n *Node) sameAddress(other *Node) bool { return other != nil && n.Address() == other.Address() }

// Value returns the value of the endpoint.
func (n *Node) Value() any { return n.endpoint.Value }

// Status returns the status of the node: the worst one according to SetStatus,
// failure accrual, fail-fast and pings.
func (n *Node) Status() Status { return wordStatus(n.word.Load()) }

// Load returns the number of outstanding requests.
func (n *Node) Load() int { return wordLoad(n.word.Load()) }

// SetStatus sets the status that is known from other sources, such as the state
// of the connection. New nodes are Open.
func (n *Node) SetStatus(s Status) {
	n.mu.Lock()
	n.health.link = min(s, Open)
	changed := n.publish()
	n.mu.Unlock()
	if changed {
		n.b.statusChanged(n)
	}
}

// publish writes the effective status and the probe flag into the word. n.mu must
// be held. It reports whether the status changed.
func (n *Node) publish() bool {
	status, probe := n.health.effective()
	set := uint64(Open-status)<<statusShift | uint64(n.health.term)<<termShift&termMask
	if probe {
		set |= flagProbe
	}
	for {
		old := n.word.Load()
		w := old&^(3<<statusShift|flagProbe|termMask) | set
		if n.word.CompareAndSwap(old, w) {
			return old>>statusShift != w>>statusShift
		}
	}
}

// latest moves a stamp forward to now and returns how much time passed; 0 when
// the clock went backwards.
func latest(stamp *atomic.Int64, now time.Duration) time.Duration {
	for {
		old := stamp.Load()
		if int64(now) <= old {
			return 0
		}
		if stamp.CompareAndSwap(old, int64(now)) {
			return now - time.Duration(old)
		}
	}
}
