package quota

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const tick = 5 * time.Millisecond

func only(r Resource, limit int64) (a Amounts) {
	for i := range a {
		a[i] = Unlimited
	}
	a[r] = limit
	return a
}

// cluster runs holders and a ledger in virtual time, as package namespaces does in real time.
type cluster struct {
	rand   *rand.Rand
	now    time.Duration
	events map[time.Duration][]func()
	ledger *Ledger
	nodes  []*node
	limits Amounts
	demand Demand
	lasts  time.Duration // a request
	loss   float64       // of messages

	admitted, stored Amounts
	refused, reports int
}

type node struct {
	*Holder
	dead, cutOff, asking bool
	waiting              int
	next                 time.Duration // of the next regular report
}

func newCluster(limits Amounts, d Demand) *cluster {
	c := &cluster{rand: rand.New(rand.NewPCG(1, 2)), events: map[time.Duration][]func(){}, ledger: NewLedger(0), limits: limits, demand: d, lasts: tick}
	for range 5 {
		c.nodes = append(c.nodes, &node{Holder: NewHolder(c.rand.Uint64(), limits)})
	}
	return c
}

func (c *cluster) after(d time.Duration, fn func()) {
	c.events[c.now+d] = append(c.events[c.now+d], fn)
}

func (c *cluster) restart(i int) {
	c.nodes[i].dead = true
	c.nodes[i] = &node{Holder: NewHolder(c.rand.Uint64(), c.limits)}
}

func (c *cluster) request(n *node) {
	taken, refusal, wait := n.Take(c.now, c.demand)
	if refusal != nil {
		c.refused++
	}
	if wait {
		n.waiting = min(n.waiting+1, 10)
	}
	if taken == (Amounts{}) {
		return
	}
	stored := Amounts{Tasks: taken[Tasks], Bytes: taken[Bytes]}
	for r := range Resources {
		c.admitted[r] += taken[r]
		c.stored[r] += stored[r]
	}
	c.after(c.lasts, func() { n.Release(taken, stored) })
}

func (c *cluster) report(n *node) {
	p := n.Report(c.now)
	c.reports++
	n.asking, n.next = true, c.now+ReportEvery
	var g *Grant
	if !n.cutOff && c.rand.Float64() >= c.loss {
		g = new(c.ledger.Answer(c.now, &p))
	}
	if c.rand.Float64() < c.loss && !n.cutOff {
		g = nil
		c.after(20*tick, func() { c.ledger.Answer(c.now, &p) })
	}
	if l, found := c.ledger, c.stored; l.BeginCount(c.now) {
		c.after(2*tick, func() { l.EndCount(c.now, found, true) })
	}
	c.after(tick, func() {
		if g != nil {
			n.Granted(c.now, &p, g)
		}
		if n.asking = g == nil || g.Undecided; n.asking {
			c.after(AskAgain, func() { n.asking = false })
		}
		waiting := n.waiting
		for n.waiting = 0; waiting > 0 && !n.dead; waiting-- {
			c.request(n)
		}
	})
}

func (c *cluster) run(d time.Duration, eachTick func()) {
	for end := c.now + d; c.now < end; c.now += tick {
		for _, fn := range c.events[c.now] {
			fn()
		}
		delete(c.events, c.now)
		eachTick()
		for _, n := range c.nodes {
			if !n.asking && (n.waiting > 0 || c.now >= n.next) {
				c.report(n)
			}
		}
	}
}

func (c *cluster) busy(r Resource) (sum int64) {
	for _, n := range c.nodes {
		sum += n.state.Busy[r]
	}
	return sum
}

// floods make one request in a tick.
var floods = map[string]func(c *cluster){
	"even":   func(c *cluster) { c.request(c.nodes[c.rand.IntN(5)]) },
	"skewed": func(c *cluster) { c.request(c.nodes[max(c.rand.IntN(100)-95, 0)]) },
	"moving": func(c *cluster) { c.request(c.nodes[c.now/time.Second%5]) },
	"faulty": func(c *cluster) {
		c.loss = 0.05
		switch c.now {
		case 5 * time.Second, 9 * time.Second:
			c.restart(0)
		case 12 * time.Second:
			c.ledger = NewLedger(c.now)
			c.restart(1)
		case 15 * time.Second:
			c.nodes[2].cutOff = true
		}
		c.request(c.nodes[max(c.rand.IntN(8)-3, 0)])
	},
}

func batch(n int) Demand {
	d := Demand{Fixed: Amounts{InFlightAdds: 1}}
	for range n {
		d.Sizes = append(d.Sizes, 100)
	}
	return d
}

func TestQuotas_holdOverTheClusterWithinTenPercent(t *testing.T) {
	for name, flood := range floods {
		for _, q := range []struct {
			Resource
			limit int64
		}{{Adds, 2}, {Adds, 500}, {Tasks, 1000}, {Bytes, 100_000}, {InFlightAdds, 40}} {
			t.Run(fmt.Sprint(name, " ", q.Resource, " ", q.limit), func(t *testing.T) {
				c := newCluster(only(q.Resource, q.limit), batch(10))
				if q.concurrent() {
					c.lasts = time.Second
				}
				var most int64
				step := func() {
					flood(c)
					if q.concurrent() {
						most = max(most, c.busy(q.Resource))
					} else if most = max(most, c.stored[q.Resource]); c.stored[Tasks] > 0 {
						c.stored[Tasks]--
						c.stored[Bytes] -= 100
					}
				}
				c.run(2*time.Second, step)
				require.True(t, q.rate() || most <= q.limit)
				c.admitted, most = Amounts{}, 0
				c.run(20*time.Second, step)
				got := float64(most)
				if q.rate() {
					got = float64(c.admitted[Adds]) / 20
				}
				t.Logf("%.1f%% of the quota", 100*got/float64(q.limit))
				require.InEpsilon(t, q.limit, got, 0.1)
			})
		}
	}
}

func TestQuotas_trafficBelowThemIsNotRefusedAndRarelyAsks(t *testing.T) {
	limits := only(Adds, 2000)
	limits[Tasks] = 1500 // fewer than pass through
	c := newCluster(limits, batch(1))
	c.run(10*time.Second, func() { floods["skewed"](c); c.stored = Amounts{} })
	require.Zero(t, c.refused)
	require.InEpsilon(t, 2000, c.admitted[Adds], 0.01)
	require.Less(t, c.reports, 400)
	require.InEpsilon(t, 200, c.ledger.Usage(c.now)[Adds], 0.1)
}

func TestQuotas_whatADeadNodeHeldReturns(t *testing.T) {
	c := newCluster(only(Connections, 3), Demand{Fixed: Amounts{Connections: 1}})
	c.lasts = time.Hour
	c.run(time.Second, func() { c.request(c.nodes[0]) })
	c.restart(0)
	c.run(CreditTime, func() { c.request(c.nodes[1]) })
	require.Zero(t, c.busy(Connections))
	c.run(forgetAfter, func() { c.request(c.nodes[1]) })
	require.EqualValues(t, 3, c.busy(Connections))
}

func TestQuotas_loweredOnesTakeEffectUnderLoad(t *testing.T) {
	c := newCluster(only(InFlightAdds, 50), batch(1))
	c.lasts = time.Second
	for _, limit := range []int64{50, 5, 0} {
		for _, n := range c.nodes {
			n.SetLimits(only(InFlightAdds, limit))
		}
		c.run(3*time.Second, func() { floods["even"](c) })
		require.LessOrEqual(t, c.busy(InFlightAdds), limit)
	}
}

func TestHolder_namesNoTimeWhenWaitingCannotHelp(t *testing.T) {
	for r, limit := range map[Resource]int64{Adds: 0, Bytes: 99} {
		_, refusal, _ := NewHolder(1, only(r, limit)).Take(0, batch(1))
		require.Equal(t, &Refusal{Resource: r, Limit: limit}, refusal)
	}
}

func TestLedger_whatACountCannotReachStaysAsItWas(t *testing.T) {
	l := NewLedger(0)
	for _, step := range []struct {
		found int64
		whole bool
		want  int64
	}{{100, true, 100}, {70, false, 100}, {10, false, 40}, {90, false, 120}, {5, true, 5}, {50, false, 50}} {
		require.Equal(t, step.want, l.Complete(Amounts{Tasks: step.found}, step.whole)[Tasks])
	}
}
