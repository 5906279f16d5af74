package world

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
)

var effects = map[plan.Effect]network.Effect{plan.Silent: network.Silence, plan.Refused: network.Refuse, plan.Closed: network.AcceptAndClose}

// dropBetween returns the faults that drop all packets between two machines.
func dropBetween(a, b *network.Host) []network.Fault {
	return []network.Fault{{From: a, To: b, Effect: network.Drop}, {From: b, To: a, Effect: network.Drop}}
}

// cutOff returns the faults that drop all packets between some nodes and the others.
func (w *world) cutOff(side ...*node) (faults []network.Fault) {
	for _, n := range side {
		for _, other := range without(w.nodes, side...) {
			faults = append(faults, dropBetween(n.host, other.host)...)
		}
	}
	return faults
}

func (f *fault) isolate() injection {
	n := f.victim()
	faults := append(f.w.cutOff(n), dropBetween(n.host, f.w.clients)...)
	return injection{"isolate " + names(n), f.w.network.Inject(faults...)}
}

func (f *fault) split() injection {
	side := []*node{f.victim()}
	if len(f.w.nodes) > 3 {
		side = append(side, f.other())
	}
	return injection{fmt.Sprintf("cut %s off from the other nodes", names(side...)), f.w.network.Inject(f.w.cutOff(side...)...)}
}

// other draws a node that is not the victim.
func (f *fault) other() *node { return oneOf(f.random, without(f.w.nodes, f.victim())...) }

// link draws a direction between the victim and another node.
func (f *fault) link() (from, to *node) {
	if f.random.IntN(2) == 0 {
		return f.victim(), f.other()
	}
	return f.other(), f.victim()
}

func (f *fault) cutLink() injection {
	from, to := f.link()
	faults := dropBetween(from.host, to.host)
	if f.random.IntN(2) == 0 {
		return injection{fmt.Sprintf("drop the packets between %s and %s", names(from), names(to)), f.w.network.Inject(faults...)}
	}
	return injection{fmt.Sprintf("drop the packets from %s to %s", names(from), names(to)), f.w.network.Inject(faults[0])}
}

func (f *fault) blockLink() injection {
	from, to := f.link()
	return f.block(to, from)
}

func (f *fault) forget() injection {
	n := f.victim()
	percent := oneOf(f.random, 30, 60, 100)
	for _, other := range without(f.w.nodes, n) {
		f.w.network.Forget(n.host, other.host, func() bool { return f.random.IntN(100) < percent })
	}
	return injection{fmt.Sprintf("%d %% of the connections between %s and other nodes go silent for good", percent, names(n)), func() {}}
}

func (f *fault) deafen() injection { return f.block(f.victim(), without(f.w.nodes, f.victim())...) }

// block affects the connections that some nodes open to one, with or without those of gossip.
func (f *fault) block(to *node, from ...*node) injection {
	port := oneOf[uint16](f.random, clusterPort, 0)
	ports := "any port"
	if port != 0 {
		ports = "the cluster port"
	}
	var faults []network.Fault
	for _, n := range from {
		faults = append(faults, network.Fault{From: n.host, To: to.host, Effect: effects[f.Effect], Port: port})
	}
	return injection{fmt.Sprintf("connections from %s to %s of %s are %s", names(from...), ports, names(to), f.Effect), f.w.network.Inject(faults...)}
}
