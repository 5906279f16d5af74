package balance

import (
	"math"
	"time"
)

// Peak EWMA without a lock: a cost c that was observed at t and decays to
// c·exp(-(now-t)/decay) is kept as the one number L = ln c + t/decay, so that
// cost(now) = exp(L - now/decay) at any time. Two nodes are compared by L + ln(outstanding+1):
// the time falls out, and neither a clock nor exp is needed to choose.
//
// The bits 0 stand for "no history".

// noHistoryCost is the cost in ns of a node that has requests but no answer yet:
// so much that it is asked once and then left alone until it answers.
const noHistoryCost = math.MaxInt64 >> 16

var logs = func() (t [256]float64) {
	for i := range t {
		t[i] = math.Log(float64(i))
	}
	return t
}()

func logOf(n int) float64 {
	if n < len(logs) {
		return logs[n]
	}
	return math.Log(float64(n))
}

// peakEWMA is PeakEWMA: the score is a logarithm, plus now/decay.
type peakEWMA struct{}

func (peakEWMA) name() string                  { return "peak_ewma" }
func (peakEWMA) timed() bool                   { return true }
func (peakEWMA) adjust(weight float64) float64 { return -math.Log(weight) }

func (peakEWMA) score(b *Balancer, e *entry, word uint64, now time.Duration) float64 {
	n, out := e.node, wordLoad(word)
	var s float64
	switch bits := n.cost.Load(); {
	case bits != 0:
		s = math.Float64frombits(bits) + logOf(out+1)
	case out == 0:
		return math.Inf(-1)
	default:
		s = math.Log(float64(noHistoryCost+out)) + float64(now)/b.tau
	}
	if b.config.ReadsDecay {
		latest(&n.stamp, now)
	}
	if b.bias > 0 {
		if f := n.failures(now, b.tau); f > 0 {
			s -= b.bias * math.Log1p(-f)
		}
	}
	return s + e.adj
}

func (peakEWMA) observe(b *Balancer, n *Node, o Outcome, latency, now time.Duration) {
	if o == Unreachable {
		return
	}
	if b.bias > 0 && (o == Failure || o == Refused) {
		latency = max(latency, b.someLatency(now))
	}
	// Of a request that was given up it is known that it took at least so long.
	if o != Ignored || latency > n.latency(now, b.tau) {
		n.observeLatency(latency, now, b.tau)
	}
}

// someLatency is the latency of some node. A quick failure says nothing about how
// quick a node would be with its work; with a success bias it counts as if the node
// were like any other, so that the bias alone decides.
func (b *Balancer) someLatency(now time.Duration) time.Duration {
	nodes := *b.all.Load()
	if len(nodes) == 0 {
		return 0
	}
	return nodes[(b.config.Rand()>>32)*uint64(len(nodes))>>32].latency(now, b.tau)
}

// observeLatency takes an answer into the node's cost.
func (n *Node) observeLatency(latency, now time.Duration, tau float64) {
	x := math.Max(float64(latency), 1)
	since := latest(&n.stamp, now)
	t := float64(n.stamp.Load()) / tau // = now, unless the clock went backwards
	for {
		bits := n.cost.Load()
		cost := 0.0
		if bits != 0 {
			cost = math.Exp(math.Float64frombits(bits) - t)
		}
		if x <= cost {
			w := math.Exp(-float64(since) / tau)
			cost = x*(1-w) + cost
			// cost has decayed by w already, since it is read as of now.
		} else {
			cost = x
		}
		next := math.Float64bits(math.Log(cost) + t)
		if next == 0 {
			next = 1
		}
		if n.cost.CompareAndSwap(bits, next) {
			return
		}
	}
}

// latency returns the node's cost at now, 0 without history.
func (n *Node) latency(now time.Duration, tau float64) time.Duration {
	bits := n.cost.Load()
	if bits == 0 {
		return 0
	}
	cost := math.Exp(math.Float64frombits(bits) - math.Max(float64(now), float64(n.stamp.Load()))/tau)
	return time.Duration(math.Min(cost, math.MaxInt64/2))
}
