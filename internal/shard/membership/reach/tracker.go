package reach

import (
	"slices"
	"time"
)

// restFactor is for how many times Tracker.Silence a node stays off the ring after its links have healed.
const restFactor = 15

// Tracker makes the reports of one node.
type Tracker struct {
	Name string
	// Silence is the time after which a connection is given up. The other times follow from it.
	Silence time.Duration

	report Report
	// claims are those of the other nodes that they cannot call this one. They last changed at claimsAt, and have differed from
	// the report since differsSince.
	claims                 Set
	claimsAt, differsSince time.Time
	// The links have kept this node off the ring since outSince, which is zero while they do not, and last did so at outAt.
	outSince, outAt time.Time
}

// Observe takes the active nodes and the names of those that this one cannot call, and returns its report. Call it when either
// changes, and often while Settled is false.
func (t *Tracker) Observe(nodes []Node, missed []string, now time.Time) Report {
	t.report.Missed = SetOf(missed...)
	t.confirm(claimsAgainst(nodes, t.Name), now)
	t.rest(find(nodes, t.Name).Matching && !slices.Contains(connected(nodes), t.Name), now)
	return t.report
}

// Settled reports whether time alone cannot change the report.
func (t *Tracker) Settled() bool {
	return t.claims == t.report.MissedBy && t.outSince.IsZero() && !t.report.Resting
}

// claimsAgainst puts serving nodes first, because they decide who is isolated, and the set may be full.
func claimsAgainst(nodes []Node, name string) Set {
	var serving, others []string
	for _, n := range nodes {
		switch {
		case !n.Missed.Has(name):
		case n.Serves():
			serving = append(serving, n.Name)
		default:
			others = append(others, n.Name)
		}
	}
	return SetOf(append(serving, others...)...)
}

// confirm waits until the claims stand still. Those that stem from a pause of this node are withdrawn meanwhile. And when all nodes
// lose this one, or find it again, the first or the last of them is not taken for the end of a single broken link.
func (t *Tracker) confirm(claims Set, now time.Time) {
	if t.claims == t.report.MissedBy {
		t.differsSince = now
	}
	if claims != t.claims {
		t.claims = claims
		t.claimsAt = now
	}
	if now.Sub(t.claimsAt) >= t.Silence/2 || now.Sub(t.differsSince) >= 2*t.Silence {
		t.report.MissedBy = claims
	}
}

// rest keeps a link that comes and goes from moving partitions each time. One short absence does not count, since it can come
// from reports that arrive one after the other.
func (t *Tracker) rest(out bool, now time.Time) {
	lately := !t.outAt.IsZero() && now.Sub(t.outAt) < restFactor*t.Silence
	if !out {
		t.outSince = time.Time{}
		t.report.Resting = t.report.Resting && lately
		return
	}
	again := lately && t.outSince.IsZero()
	if t.outSince.IsZero() {
		t.outSince = now
	}
	t.outAt = now
	t.report.Resting = t.report.Resting || again || now.Sub(t.outSince) >= t.Silence
}
