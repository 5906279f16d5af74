package world

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

const (
	// tick is how often nodes are restarted and liveness is judged.
	tick = 100 * time.Millisecond
	// settleLimit is how long a cluster without faults may take to form, to become whole again, or to finish all tasks.
	settleLimit = 2 * time.Minute
	// patience is how long a client or an operator repeats a call. That outlasts all faults.
	patience = 2*plan.Length + 2*settleLimit
)

// Options describe a run.
type Options struct {
	Plan plan.Plan
	// Skip has a bit for each fault of the plan that is left out. Its burst and its time stay, so that the load is the same.
	Skip uint64
	// Timeline gets a line for each event, and for each line of the nodes' logs.
	Timeline io.Writer
	// Done is called with the result as soon as that is known. It must not return.
	Done func(verdict.Result)
}

type world struct {
	Options
	network *network.Network
	nodes   []*node
	// clients is the machine of all clients but the probes of single nodes.
	clients  *network.Host
	operator *operator
	load     *load
	// troubled has the member of each replica set that a fault has hit last.
	troubled map[int]*node
	// committed is the last log entry of each replica set that was seen to be committed.
	committed map[int]uint64
	liveness  liveness
	limits    limits
	result    verdict.Result
}

// Run carries out a plan. Call it from process.Run.
func Run(o Options) {
	c := o.Plan.Cluster
	w := &world{Options: o, network: network.New(process.Now, c.Latency, o.Plan.Seed), troubled: map[int]*node{}, committed: map[int]uint64{}}
	w.network.Bandwidth = c.Bandwidth
	w.result.Stalls = map[string]time.Duration{}
	w.say("cluster: %v", c)
	w.say("load: %v", o.Plan.Load)
	w.clients = w.network.Host(netip.AddrFrom4([4]byte{10, 0, 1, 1}))
	for i := range c.Nodes() {
		w.nodes = append(w.nodes, newNode(w, i))
	}
	w.operator = newOperator(w)
	go w.supervise()

	w.await("the cluster does not form", w.operator.whole)
	w.load = startLoad(w)
	w.startProbes()
	w.startAbandoning()
	if o.Plan.Load.Heavy {
		go w.judgeRebuilds(0)
	}
	if c.Upgrade {
		w.upgrade()
	}
	w.say("the faults begin")
	var faults sync.WaitGroup
	for i, f := range o.Plan.Faults {
		faults.Go(func() { w.inject(i, f) })
	}
	faults.Wait()
	w.say("all faults are over")

	w.load.adding = false
	w.await("the cluster does not become whole again", w.operator.whole)
	w.await("a probe does not succeed", w.probesSucceedAfter(process.Now()))
	w.load.finish()
	w.await("a member does not catch up", w.membersApply(maps.Clone(w.committed)))
	w.await("the members' rows are not in order", w.operator.checkStore)
	w.end()
}

// membersApply returns a check that all members have applied the given entries of their replica sets. The rows of one that lags
// cannot be compared.
func (w *world) membersApply(entries map[int]uint64) func(context.Context) error {
	return func(context.Context) error {
		for _, n := range w.nodes {
			n.look()
			if n.server == nil || n.server.status.Applied < entries[n.set] {
				return fmt.Errorf("%s has not applied entry %d", n.name, entries[n.set])
			}
		}
		return nil
	}
}

// supervise does what is periodic.
func (w *world) supervise() {
	for round := 1; ; round++ {
		time.Sleep(tick)
		for _, n := range w.nodes {
			n.supervise()
		}
		w.judgeLiveness()
		if round%int(time.Second/tick) == 0 {
			w.judgeLimits()
		}
	}
}

// await repeats a check until it passes, and fails the run if that takes longer than settleLimit.
func (w *world) await(what string, check func(context.Context) error) {
	limit := settleLimit
	if w.Plan.Load.Heavy {
		limit += plan.Length // A copy of the backlog takes half of that, and the log since then a quarter.
	}
	if err := repeat(limit, check); err != nil {
		w.fail(verdict.Unsettled, "%s: %v", what, err)
	}
}

// repeat calls try until it succeeds or the time is over, and returns its last error.
func repeat(limit time.Duration, try func(context.Context) error) error {
	for end := process.Now() + limit; ; time.Sleep(500 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		err := try(ctx)
		cancel()
		if err == nil || process.Now() > end {
			return err
		}
	}
}

// say adds an event to the timeline.
func (w *world) say(format string, args ...any) {
	fmt.Fprintf(w.Timeline, "%8.3f  %s\n", process.Now().Seconds(), fmt.Sprintf(format, args...))
}

// fail ends the run with a broken rule.
func (w *world) fail(rule verdict.Rule, format string, args ...any) {
	w.result.Broken = rule
	w.result.Detail = fmt.Sprintf(format, args...)
	w.say("FAILED, %s: %s", rule, w.result.Detail)
	w.end()
}

// must fails the run on an error that the simulator itself has caused.
func (w *world) must(err error) {
	if err != nil {
		w.fail(verdict.Harness, "%v", err)
	}
}

func (w *world) end() {
	w.result.Simulated = process.Now()
	w.result.Turns = w.limits.turns
	w.Done(w.result)
}

// between draws a time.
func between(from, to time.Duration) time.Duration { return from + rand.N(to-from) }

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
