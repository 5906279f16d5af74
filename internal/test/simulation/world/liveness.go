package world

import (
	"context"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: while a majority of a replica set can talk, the add of every client that reaches one of those members succeeds within
// progressLimit, and so does the delivery of its task. The time counts from the last change of the faults.

const (
	progressLimit = 10 * time.Second
	// slowestDisk is the longest sync with which a member still counts as working.
	slowestDisk = 2 * time.Second
	// maxLag is how many log entries a member may lack and still count as working: about two seconds of heavy writes.
	maxLag = 100
	// entriesPerSync is how many log entries Raft sends at once.
	entriesPerSync = 256
	// calmTime is how long nothing must have happened before a fault for it to count as a single one.
	calmTime = 5 * time.Second
)

type liveness struct {
	probing bool
	// roaming is the probe that has the addresses of all nodes.
	roaming *probe
	// changed is when the faults last changed, and faults has those in progress.
	changed time.Duration
	faults  []*fault
	// single is the kind of the fault in progress, if nothing else has happened since long before it.
	single plan.Kind
}

// disturbed notes an event after which the cluster may have to recover anew.
func (w *world) disturbed(what string) {
	w.say("%s", what)
	w.liveness.changed = process.Now()
	w.liveness.single = ""
	for _, n := range w.nodes {
		n.lacked = max(w.committed[n.set], n.logged) - n.logged
	}
}

func (w *world) faultBegins(f *fault, what string) {
	l := &w.liveness
	alone := len(l.faults) == 0 && process.Now()-l.changed >= calmTime && len(f.victims) == 1 && w.Plan.Cluster.Bandwidth == 0
	l.faults = append(l.faults, f)
	if len(f.victims) == 1 && f.Kind != plan.HandOver {
		w.troubled[f.Set] = f.victim()
	}
	w.disturbed(what)
	if !alone {
		return
	}
	l.single = f.Kind
	for _, p := range w.probes() {
		select {
		case p.hurry <- struct{}{}:
		default:
		}
	}
}

func (w *world) faultEnds(f *fault, what string) {
	w.liveness.faults = slices.DeleteFunc(w.liveness.faults, func(other *fault) bool { return other == f })
	w.disturbed(what)
}

func (w *world) startProbes() {
	w.liveness.probing = true
	w.liveness.roaming = w.startProbe(nil)
	for _, n := range w.nodes {
		n.server.probe = w.startProbe(n)
	}
}

func (w *world) probes() []*probe {
	if !w.liveness.probing {
		return nil
	}
	all := []*probe{w.liveness.roaming}
	for _, n := range w.nodes {
		if n.server != nil {
			all = append(all, n.server.probe)
		}
	}
	return all
}

// probesSucceedAfter returns a check that each probe has had a task delivered that it added after a given time.
func (w *world) probesSucceedAfter(at time.Duration) func(context.Context) error {
	return func(context.Context) error {
		for _, p := range w.probes() {
			if p.delivered < at {
				return fmt.Errorf("%s %s", p.name, p.waitsFor)
			}
		}
		return nil
	}
}

func (w *world) judgeLiveness() {
	now := process.Now()
	for _, p := range w.probes() {
		if p.waitsFor == "" {
			continue
		}
		w.measureStall(p)
		waited := now - max(p.since, p.excused, w.liveness.changed)
		// What this cannot see changes only with the faults, so a short wait needs no closer look.
		if waited < time.Second {
			continue
		}
		if !w.owesProgress(p) {
			p.excused = now
			continue
		}
		if waited > w.allowedWait() {
			stuck := fmt.Sprintf("%s %s, which it began at %.3f; its last error: %v", p.name, p.waitsFor, p.since.Seconds(), p.lastError)
			w.lookUp(p)
			w.fail(verdict.Liveness, "%s", stuck)
		}
	}
}

// measureStall notes the time from a single fault until the probe has both added a task and received it.
func (w *world) measureStall(p *probe) {
	l := &w.liveness
	kind := string(l.single)
	stall := process.Now() - l.changed
	if kind != "" && p.delivered < l.changed && p.excused < l.changed && stall > max(w.result.Stalls[kind], time.Second) && w.owesProgress(p) {
		w.result.Stalls[kind] = stall
	}
}

func (w *world) allowedWait() time.Duration {
	var slowest time.Duration
	for _, n := range w.nodes {
		if n.works() {
			syncs := plan.SyncsPerRecovery + n.lacked/entriesPerSync
			slowest = max(slowest, time.Duration(syncs)*n.diskFault.slow)
		}
	}
	return progressLimit + slowest
}

// works reports whether the node can be one of a majority.
func (n *node) works() bool {
	d := n.diskFault
	return n.server != nil && !n.server.stopping && n.paused == 0 && !n.incomplete && !n.diskBroken() && d.slow <= slowestDisk && !n.lags()
}

// lags reports whether the node lacks more than it can receive in a moment. That takes a limit on the bandwidth.
func (n *node) lags() bool {
	return n.w.Plan.Cluster.Bandwidth > 0 && n.server.status.Logged+maxLag < n.w.committed[n.set]
}

// owesProgress reports whether a probe must be served now.
func (w *world) owesProgress(p *probe) bool {
	for _, n := range w.nodes {
		n.look()
	}
	// A queue may need any replica set if it does not exist yet, or has buckets that are moving or apart.
	for set := range w.Plan.Cluster.Sets {
		members := w.inMajority(set)
		elsewhere := slices.ContainsFunc(members, func(n *node) bool { return !slices.Contains(n.server.homeOf, p) })
		if p.delivered > 0 && len(members) > 0 && !elsewhere {
			return w.serves(set, p.node)
		}
	}
	return w.allServe(p.node)
}

// allServe is serves for all replica sets at once. The clients of all nodes need one node for that too.
func (w *world) allServe(through *node) bool {
	if through == nil {
		return slices.ContainsFunc(w.nodes, w.allServe)
	}
	for set := range w.Plan.Cluster.Sets {
		if !w.serves(set, through) {
			return false
		}
	}
	return true
}

// serves reports whether a replica set must serve the clients of one node. With nil, they are clients of all nodes.
//
// A node of another replica set must serve them too, if it can call all members.
func (w *world) serves(set int, through *node) bool {
	majority := w.inMajority(set)
	switch {
	case len(majority) == 0, slices.ContainsFunc(w.members(set), func(n *node) bool { return n.diskFault.full && n.isMaster() }):
		return false
	case through == nil:
		return true
	// It still votes, but says that it is not ready, and refuses all calls.
	case through.server != nil && through.server.status.State == engine.Damaged:
		return false
	case through.set == set:
		return slices.Contains(majority, through)
	}
	return through.works() && !slices.ContainsFunc(w.members(set), func(n *node) bool { return n.server != nil && !w.canTalk(through, n) })
}

// inMajority returns the members of a replica set that belong to a working majority in which each can call each.
func (w *world) inMajority(set int) (found []*node) {
	members := w.members(set)
	for choice := range uint(1) << len(members) {
		if 2*bits.OnesCount(choice) <= len(members) {
			continue
		}
		var chosen []*node
		for i, n := range members {
			if choice&(1<<i) != 0 {
				chosen = append(chosen, n)
			}
		}
		if w.allTalk(chosen) {
			found = append(found, without(chosen, found...)...)
		}
	}
	return found
}

func (w *world) allTalk(nodes []*node) bool {
	for i, a := range nodes {
		// A node that is still opening its store answers nobody. The rule of recovery limits that time.
		if !a.works() || a.server.member == nil || slices.ContainsFunc(nodes[:i], func(b *node) bool { return !w.canTalk(a, b) }) {
			return false
		}
	}
	return true
}

func (w *world) canTalk(a, b *node) bool {
	return w.network.CanCall(a.host, b.host, clusterPort) && w.network.CanCall(b.host, a.host, clusterPort)
}
