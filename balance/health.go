package balance

import (
	"sync/atomic"
	"time"
)

// What failure accrual and fail-fast think of a node:
//
//	alive ───ejected───▶ dead ──ejection over──▶ probeOpen ──a request──▶ probing
//	  ▲                    ▲                        ▲                       │
//	  │                    └──── failed, ejected ─┼── failed, acquitted ──┤
//	  └──────────────────────── succeeded ──────────┴─────── ignored ───────┘
//
// A request says something about the node only if it began in the node's present
// term. A term ends when the node is ejected and when its ejection is over. So
// the requests that were under way when a server died eject it once, however
// many there were, and one that fails late does not spoil the probe of a server
// that is back.
//
// Dead and probing show as Busy. With Connections, a node that was unreachable
// is probed by a connection attempt instead of a request.
type life uint8

const (
	alive life = iota
	dead
	probeOpen
	probing
)

// health is the slow part of a node, under its mutex.
type health struct {
	*verdict
	link Status // what SetStatus said

	pinging bool // a ping is in progress
	silent  bool // the last ping failed

	// These come from RecordConnect and are used only for statistics.
	failedConnects   int
	unreachableSince time.Duration
}

// verdict is what requests have shown about a server. The replicas of an address share it, or each
// of them would have to fail requests of its own to learn the same.
type verdict struct {
	replicas    []*Node // replaced, never changed
	life        life
	term        uint8         // modulo 64 in the node's word
	until       time.Duration // when dead: the end of the ejection
	unreachable bool          // when not alive: because no connection could be made
	attempts    int           // failed connections in a row
	policy      FailurePolicy // nil: no failure accrual

	// Since when, and after how many successes, the server has been clean: nothing
	// that a success would change. Then Done does not come here with successes.
	cleanSince time.Duration
	cleanFrom  uint64
}

func (h *health) effective() (s Status, probe bool) {
	s = h.link
	if h.life == dead || h.life == probing || h.silent {
		s = min(s, Busy)
	}
	return s, h.life == probeOpen
}

// healthCounters are a balancer's counters of events.
type healthCounters struct {
	removals, revivals, probes      atomic.Uint64
	removedFor                      atomic.Int64
	markedDead, markedAvailable     atomic.Uint64
	panicked, rebuilds, busyClasses atomic.Uint64
	widened, narrowed, expired      atomic.Uint64
	markedSilent                    atomic.Uint64
	pings, connects                 operationCounter
}

// begin is called with a request that found flagProbe: it becomes the probe,
// unless another was quicker.
func (n *Node) begin() {
	n.mu.Lock()
	var changed []*Node
	if n.health.life == probeOpen {
		n.health.life = probing
		n.b.count.probes.Add(1)
		changed = n.health.publishAll()
	}
	n.mu.Unlock()
	n.b.statusesChanged(changed)
}

// judge takes the outcome of a request that began in the given term into the
// node's health.
func (n *Node) judge(o Outcome, now time.Duration, term uint8) {
	n.mu.Lock()
	h := &n.health
	if h.life == dead || term != h.term&(termMask>>termShift) {
		n.mu.Unlock()
		return
	}
	wake := time.Duration(-1)
	if n.clean.Load() {
		if f, ok := h.policy.(Forgiving); ok {
			successes := h.successes() - h.cleanFrom
			if o == Success && successes > 0 {
				successes--
			}
			f.CatchUp(successes, h.cleanSince, now)
		}
		h.setClean(false)
	}
	switch o {
	case Success:
		n.succeeded(now)
	case Ignored:
		if h.life == probing {
			h.life = probeOpen
		}
	default:
		wake = n.failed(o == Unreachable, now)
	}
	n.tidy(now)
	changed := n.health.publishAll()
	n.mu.Unlock()
	if wake >= 0 {
		n.b.wakeAt(wake)
	}
	n.b.statusesChanged(changed)
}

// tidy finds out whether the node is clean.
func (n *Node) tidy(now time.Duration) {
	h := &n.health
	if h.life != alive || h.attempts != 0 {
		return
	}
	if h.policy != nil {
		if f, ok := h.policy.(Forgiving); !ok || !f.Spotless() {
			return
		}
	}
	h.cleanSince, h.cleanFrom = now, h.successes()
	h.setClean(true)
}

func (n *Node) succeeded(now time.Duration) {
	h := &n.health
	if h.policy != nil {
		h.policy.Success(now)
	}
	h.attempts = 0
	if h.life != probing && h.life != probeOpen {
		return
	}
	if h.unreachable {
		n.b.count.markedAvailable.Add(1)
	} else {
		n.b.count.revivals.Add(1)
	}
	h.life, h.unreachable = alive, false
	if h.policy != nil {
		h.policy.Revived(now)
	}
}

// failed returns when the node must be woken, or -1.
func (n *Node) failed(unreachable bool, now time.Duration) time.Duration {
	h, b := &n.health, n.b
	var ejectionTime time.Duration
	fire := false
	if h.policy != nil {
		ejectionTime, fire = h.policy.Failure(now)
	}
	noConnection := false
	if ff := b.config.FailFast; unreachable && ff != nil && b.several.Load() {
		d := JitteredEjectionTime(ff.Initial, ff.Max)(h.attempts, b.config.Rand())
		noConnection = !fire || d > ejectionTime
		ejectionTime, fire = max(ejectionTime, d), true
		h.attempts++
	}
	switch {
	case fire:
		if h.life == alive {
			if noConnection {
				b.count.markedDead.Add(1)
			} else {
				b.count.removals.Add(1)
			}
			h.unreachable = noConnection
		}
		h.life, h.until = dead, now+max(ejectionTime, 0)
		h.term++
		b.count.removedFor.Add(int64(max(ejectionTime, 0)))
		return h.until
	case h.life == probing:
		h.life = probeOpen
	}
	return -1
}

// wake ends an ejection that is over at now. It returns when the node's ejection
// ends, -1 if it has none, and whether a connection should be tried.
func (n *Node) wake(now time.Duration) (until time.Duration, connect bool) {
	n.mu.Lock()
	h := &n.health
	if h.life != dead {
		n.mu.Unlock()
		return -1, false
	}
	if until = h.until; now < until {
		n.mu.Unlock()
		return until, false
	}
	h.life = probeOpen
	h.term++
	if h.unreachable && n.b.config.Connections != nil {
		h.life = probing
		connect = true
		n.b.count.probes.Add(1)
	}
	changed := n.health.publishAll()
	n.mu.Unlock()
	n.b.statusesChanged(changed)
	return -1, connect
}
