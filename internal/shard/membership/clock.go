package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
)

// Nodes tell each other the time of their machines, because queues go by it for appointments, and for what is forgotten when it
// is old.
//
// A node that starts acts in its roles only once its clock agrees with those of the nodes that act. It is in view meanwhile, and
// its store takes part in its replica set. A node that acts already goes on if its clock turns wrong, but by the time of the
// majority; see clock_majority.go.

// MaxClockError is by how much the clock of a node may differ from the cluster's.
const MaxClockError = clustertime.Tolerance

const (
	// clockEvery is how often a node looks at its clock.
	clockEvery = 250 * time.Millisecond
	// clockSilence is how long a node waits for the first time that it is told. Nodes of a
	// version from before tell none.
	clockSilence = time.Second
	// clockQuarrel is how long nodes that start together, with clocks that differ, wait for more
	// nodes, which may tell whose is right.
	clockQuarrel = 10 * time.Second
)

// wall shows what this machine takes for the time. What has passed is told by time.Since, which nobody sets.
func (g *gossip) wall() time.Time { return g.m.clock.Read().Machine }

// toldTime is what another node's clock showed at a moment here.
type toldTime struct{ theirs, at time.Time }

// now is what it shows now.
func (t toldTime) now() time.Time { return t.theirs.Add(time.Since(t.at)) }

// difference is how far this node's clock is ahead of another node's, negative when it is behind.
type difference struct {
	ahead time.Duration
	node  string
	acts  bool // the other one acts in its roles, or has said when it will
}

func (d difference) small() bool { return d.ahead.Abs() <= MaxClockError }

// compareClocks says whether a node that starts may begin to act, by its differences from the other
// nodes, one at least. The clock that counts is that of the node in the middle. It returns the
// difference from it; its node is empty when it is this node itself.
func compareClocks(others []difference, waited time.Duration) (from difference, may bool) {
	active := slices.DeleteFunc(slices.Clone(others), func(d difference) bool { return !d.acts })
	if len(active) > 0 {
		slices.SortFunc(active, byAhead)
		from = active[len(active)/2]
		// Of the two in the middle either one will do: a clock that jumped on a node that acts must
		// not keep out those that are right.
		if other := active[(len(active)-1)/2]; other.ahead.Abs() < from.ahead.Abs() {
			from = other
		}
		return from, from.small()
	}
	// All of them start. Those that agree and are the most begin at once. Without such a majority
	// somebody has to begin after a while, and all can find out that it is the same: the one in the
	// middle, and of two the one whose clock is behind, which forgets nothing too early.
	all := append([]difference{{}}, others...)
	slices.SortStableFunc(all, byAhead)
	agree := 0
	for _, d := range all {
		if d.small() {
			agree++
		}
	}
	from = all[len(all)/2]
	return from, from.small() && (2*agree > len(all) || waited >= clockQuarrel)
}

func byAhead(a, b difference) int { return cmp.Compare(a.ahead, b.ahead) }

// clockStatus is what a node found out at the last look at its clock.
type clockStatus struct {
	ahead   time.Duration
	waits   error
	verdict ClockVerdict
}

// Waits returns why this node does not act in its roles yet, nil once it has begun: it does not know
// the clocks of others, its own differs from theirs by more than MaxClockError, or Options.Check fails.
// It keeps trying.
func (m *Membership) Waits() error {
	if m.gossip == nil {
		return nil
	}
	return m.gossip.clockStatus.Load().waits
}

// ClockAhead returns how far this node's clock is ahead of the cluster's, negative when it is behind;
// 0 as long as there is nobody to compare with.
func (m *Membership) ClockAhead() time.Duration {
	if m.gossip == nil {
		return 0
	}
	return m.gossip.clockStatus.Load().ahead
}

// ClockVerdict says whether the clock of this machine agrees with a majority.
func (m *Membership) ClockVerdict() ClockVerdict {
	if m.gossip == nil {
		return ClockAgrees
	}
	return m.gossip.clockStatus.Load().verdict
}

// Now returns the time by which this node decides; see package clustertime.
func (m *Membership) Now() time.Time { return m.clock.Now() }

// hear notes what another node's clock shows now.
func (g *gossip) hear(node string, theirs time.Time) {
	g.mu.Lock()
	if _, alive := g.address[node]; alive {
		g.told[node] = toldTime{theirs, time.Now()}
	}
	g.mu.Unlock()
	select {
	case g.heard <- struct{}{}:
	default:
	}
}

// differences are those from the other nodes that have told their time. A node that acts compares
// itself only with others that do; one that waits and sees nobody, with those that vanished. alone says
// that there is nobody to wait for.
func (g *gossip) differences(wall time.Time) (list []difference, alone bool) {
	nodes, self := g.m.View().Nodes(), g.m.Self()
	g.mu.Lock()
	defer g.mu.Unlock()
	waits := self.Start == NotYet
	alone = true
	for _, n := range nodes {
		if n.Name == self.Name {
			continue
		}
		alone = false
		t, ok := g.told[n.Name]
		if acts := n.Start != NotYet; ok && (acts || waits) {
			list = append(list, difference{wall.Sub(t.now()), n.Name, acts})
		}
	}
	if len(list) == 0 && waits {
		// That the wires are cut makes no clock right.
		for name, v := range g.vanished {
			if v.told != (toldTime{}) {
				list = append(list, difference{wall.Sub(v.told.now()), name, true})
			}
		}
	}
	return list, alone && len(list) == 0
}

// keepTime lets this node begin to act as soon as it may, beside others at a second that is at least
// align ahead, and looks after its clock until ctx is over.
func (g *gossip) keepTime(ctx context.Context, align time.Duration, check func(context.Context, []Node) error) {
	select {
	case <-g.m.Joined():
	case <-ctx.Done():
		return
	}
	tick := cadence.Next(clockEvery)
	joined, begun := time.Now(), time.Time{}
	var keeper timeKeeper
	for {
		var unfit error
		if begun.IsZero() && check != nil {
			unfit = check(ctx, g.m.View().Nodes())
		}
		reading := g.m.clock.Read()
		others, alone := g.differences(reading.Machine)
		g.chooseTime(&keeper, reading, others, !begun.IsZero())
		waited := time.Since(joined)
		from, right := difference{}, alone || waited >= clockSilence
		if len(others) > 0 {
			from, right = compareClocks(others, waited)
		}
		s := clockStatus{ahead: from.ahead, verdict: keeper.chosen.verdict}
		switch {
		case unfit != nil:
			s.waits = unfit
		case begun.IsZero() && right:
			start := int64(0)
			if align > 0 && slices.ContainsFunc(others, func(d difference) bool { return d.acts }) {
				start = wholeSecond(g.wall().Add(align)) // else there is nobody who has to change its mind
			}
			if s.waits = g.m.Announce(func(n *Node) { n.Start = start }); s.waits == nil {
				begun = time.Now()
			}
		case begun.IsZero():
			s.waits = whyWaits(from, len(others) > 0)
		case g.m.Self().Start != 0 && time.Since(begun) > align+time.Second:
			// It has begun. From now on no clock that is set, here or elsewhere, can put that off.
			if err := g.m.Announce(func(n *Node) { n.Start = 0 }); err != nil {
				g.m.log.Warn("cluster: other nodes may still see this node as starting", "err", err)
			}
		}
		g.clockStatus.Store(&s)
		select {
		case <-g.heard:
		case <-tick:
			tick = cadence.Next(clockEvery)
		case <-ctx.Done():
			return
		}
	}
}

// chooseTime sets the node's clock, and logs a new verdict.
func (g *gossip) chooseTime(k *timeKeeper, reading clustertime.Reading, others []difference, acts bool) {
	ahead := make([]time.Duration, len(others))
	for i, d := range others {
		ahead[i] = d.ahead
	}
	was := k.chosen.verdict
	if !k.observe(reading.Ahead, ahead, acts, time.Now()) {
		return
	}
	g.m.clock.Set(reading, k.chosen.ahead)
	switch k.chosen.verdict {
	case was:
	case ClockAgrees:
		g.m.log.Info("cluster: the clock of this node agrees with the other nodes")
	case ClockWrong:
		g.m.log.Warn("cluster: the clock of this node differs from those of the other nodes; using their time until it is corrected",
			"ahead", k.chosen.ahead.Round(time.Millisecond), "acts", acts)
	case ClockDisputed:
		g.m.log.Warn("cluster: no majority of the nodes agrees on the time, so delayed tasks and schedules may start early or late; correct the clocks",
			"ahead_of", describeDifferences(others), "acts", acts)
	}
}

func describeDifferences(all []difference) (texts []string) {
	for _, d := range all[:min(len(all), 10)] {
		texts = append(texts, fmt.Sprintf("%s:%v", d.node, d.ahead.Round(time.Second)))
	}
	return texts
}

// whyWaits is for people.
func whyWaits(from difference, told bool) error {
	switch {
	case !told:
		return errors.New("this node is comparing its clock with those of the other nodes")
	case from.node == "":
		return fmt.Errorf("the clocks of the starting nodes differ by more than %v, and there is no majority; this node becomes active within %v", MaxClockError, clockQuarrel)
	}
	word := "ahead of"
	if from.ahead < 0 {
		word = "behind"
	}
	return fmt.Errorf("the clock of this node is %v %s that of node %s; at most %v is allowed when a node starts. Correct the clock that is wrong, and this node becomes active",
		from.ahead.Abs().Round(time.Second), word, from.node, MaxClockError)
}

// wholeSecond is the first whole second that is not before t.
func wholeSecond(t time.Time) int64 {
	if t.Nanosecond() > 0 {
		return t.Unix() + 1
	}
	return t.Unix()
}
