package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
)

// electionWait is how long a fault waits for the election that it is to follow.
const electionWait = 5 * time.Second

// A fault is one of the plan, with its victims.
type fault struct {
	plan.Fault
	w       *world
	random  *rand.Rand
	victims []*node
}

// An injection is a fault that has begun. One without a description could not begin.
type injection struct {
	what string
	heal func()
}

var injectors = map[plan.Kind]func(*fault) injection{
	plan.Kill:        (*fault).kill,
	plan.PowerCut:    (*fault).cutPower,
	plan.Stop:        (*fault).stop,
	plan.Pause:       (*fault).pause,
	plan.LoseDisk:    (*fault).loseDisk,
	plan.SlowDisk:    (*fault).slowDisk,
	plan.StalledDisk: (*fault).stallDisk,
	plan.FullDisk:    (*fault).fillDisk,
	plan.FailingDisk: (*fault).failDisk,
	plan.Isolate:     (*fault).isolate,
	plan.Split:       (*fault).split,
	plan.CutLink:     (*fault).cutLink,
	plan.BlockLink:   (*fault).blockLink,
	plan.Forget:      (*fault).forget,
	plan.Deaf:        (*fault).deafen,
	plan.Replace:     (*fault).replace,
	plan.HandOver:    (*fault).handOver,
	plan.MoveBuckets: (*fault).moveBuckets,
	plan.Repartition: (*fault).repartition,
}

// inject waits for the time of a fault, and returns when that is over.
func (w *world) inject(number int, planned plan.Fault) {
	f := &fault{Fault: planned, w: w, random: rand.New(rand.NewPCG(planned.Seed, 0))}
	time.Sleep(f.At)
	if f.AfterElection > 0 {
		w.awaitElection(f.Set)
		time.Sleep(f.AfterElection)
	}
	if f.Burst > 0 {
		// The fault falls somewhere into the burst.
		length := time.Duration(f.Burst) * (w.Plan.Cluster.Latency + w.Plan.Cluster.SyncTime) / 4
		w.load.burst(f.Burst, length)
		time.Sleep(time.Duration(f.random.Int64N(int64(length))))
	}
	if w.Skip&(1<<number) != 0 {
		time.Sleep(f.For)
		return
	}
	f.chooseVictims()
	in := injectors[f.Kind](f)
	if in.what == "" {
		w.say("fault %d (%s) is left out, as it does not fit the others", number, f.Kind)
		return
	}
	w.result.Faults++
	w.faultBegins(f, fmt.Sprintf("fault %d: %s", number, in.what))
	time.Sleep(f.For)
	in.heal()
	w.faultEnds(f, fmt.Sprintf("fault %d ends", number))
}

func (w *world) awaitElection(set int) {
	_, before := w.master(set)
	for end := process.Now() + electionWait; process.Now() < end; time.Sleep(10 * time.Millisecond) {
		if _, term := w.master(set); term > before {
			return
		}
	}
}

func (f *fault) chooseVictims() {
	members := f.w.members(f.Set)
	master, _ := f.w.master(f.Set)
	switch {
	case f.Target == plan.All:
		f.victims = members
	case f.Target == plan.Master && master != nil:
		f.victims = []*node{master}
	case f.Target == plan.Troubled && f.w.troubled[f.Set] != nil:
		f.victims = []*node{f.w.troubled[f.Set]}
	default:
		f.victims = []*node{oneOf(f.random, without(members, master)...)}
	}
}

// victim is the only one, for the kinds that never hit all.
func (f *fault) victim() *node { return f.victims[0] }

// names names nodes for the timeline.
func names(nodes ...*node) string {
	var all []string
	for _, n := range nodes {
		if n.isMaster() {
			all = append(all, n.name+" (master)")
		} else {
			all = append(all, n.name)
		}
	}
	return strings.Join(all, ", ")
}

func without(nodes []*node, but ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(but, n) })
}
