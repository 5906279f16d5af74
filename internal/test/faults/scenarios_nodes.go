//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios in which processes die or stand still.

// start starts a node, and notes it when that fails.
func (r *run) start(nodes ...*node) {
	for _, n := range nodes {
		if err := n.start(); err != nil {
			r.fault("%v", err)
		}
	}
}

func names(nodes []*node) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.name)
	}
	return strings.Join(list, ", ")
}

// choose picks some nodes.
func (r *run) choose(many int) (nodes []*node) {
	for _, i := range r.rnd.Perm(len(r.nodes))[:many] {
		nodes = append(nodes, r.nodes[i])
	}
	return nodes
}

func kills(r *run) {
	for r.more() {
		many := []int{1, 1, 1, 2, len(r.nodes)}[r.rnd.IntN(5)]
		victims := r.choose(many)
		r.say("kill %s", names(victims))
		var dying sync.WaitGroup
		for _, n := range victims {
			dying.Go(n.kill)
		}
		dying.Wait()
		r.pause(0, 2)
		r.start(victims...)
		r.pause(0.3, 2.5)
	}
}

// allowedGap is how long two healthy members may need to go on without the third.
const allowedGap = 3 * time.Second

func two(r *run) {
	victim := r.masterOr(0.5)
	r.say("kill %s for good", victim.name)
	victim.kill()
	recorded.Pause(r.ctx, allowedGap)
	since := r.recorder.Now()
	recorded.Pause(r.ctx, time.Until(r.end))
	if gap := longestGap(r.recorder.Records(), since, r.recorder.Now()); gap > allowedGap {
		r.fault("two healthy members did not serve for %v", gap)
	}
}

// impatient lets producers repeat adds until the faults are over.
func (r *run) impatient() (wait func()) {
	ctx, cancel := context.WithDeadline(r.ctx, r.end)
	var adding sync.WaitGroup
	for i := range 12 {
		adding.Go(func() { r.load.impatient(ctx, "impatient", 1000+uint64(i)) })
	}
	return func() {
		adding.Wait()
		cancel()
	}
}

// detection is the seconds after which a silent master is replaced. A shorter pause or cut causes no election.
const detection = float64(membership.DefaultDetection) / float64(time.Second)

func repeats(r *run) {
	defer r.impatient()()
	for r.more() {
		r.pause(0.8, 2)
		m := r.masterOr(0)
		if r.chance(0.5) {
			r.say("%s, the master, stands still", m.name)
			m.freeze()
			r.pause(detection+0.2, detection+2)
			m.thaw()
		} else {
			r.say("kill %s, the master", m.name)
			m.kill()
			r.pause(0.3, 1.5)
			r.start(m)
		}
	}
}

func pauses(r *run) {
	for r.more() {
		nodes := r.choose(3)
		a, b, c := nodes[0], nodes[1], nodes[2]
		r.say("%s stands still, then %s is killed, then %s stands still instead", a.name, b.name, c.name)
		a.freeze()
		r.pause(detection+0.2, detection+2.5)
		b.kill()
		if r.chance(0.5) {
			r.pause(0, 0.7)
		}
		c.freeze()
		a.thaw()
		r.start(b)
		r.pause(2, 4)
		c.thaw()
		r.pause(0.3, 1.5)
	}
}

// stale lets a master sleep through changes of its replica set. At no time more than a minority of the
// members fails.
func stale(r *run) {
	done := func(do operation) bool {
		err := r.askCluster(r.ctx, do)
		if err != nil {
			r.say("%v", err)
		}
		return err == nil
	}
	// A run in which it never came so far would prove nothing.
	for woke := false; r.more() || !woke && r.ctx.Err() == nil; {
		in, out, err := r.membership()
		old := r.master("s1")
		if err != nil || len(in) != 3 || len(out) < 2 || old == nil {
			r.say("members %s, others %s, a master: %v, error %v", names(in), names(out), old != nil, err)
			switch { // when an earlier round failed half way
			case err != nil || old == nil:
			case len(in) < 3 && len(out) > 0:
				done(addMember(out[0]))
			case len(in) > 3:
				done(removeMember(without(in, old)[0]))
			}
			recorded.Pause(r.ctx, 300*time.Millisecond)
			continue
		}
		rest := without(in, old)
		gone, dead := rest[0], rest[1]
		old.freeze()
		r.pause(detection+0.5, detection+0.6)
		if !done(removeMember(old)) || !done(addMember(out[0])) || !done(addMember(out[1])) || !done(removeMember(gone)) {
			old.thaw()
			continue
		}
		gone.kill()
		r.anew(gone)
		// It must listen before the old master wakes and finds it.
		if err := r.eventually(3*time.Second, func() error { return dialable(gone.internal) }); err != nil {
			r.say("%v", err)
		}
		recorded.Pause(r.ctx, 300*time.Millisecond)
		dead.kill()
		old.thaw()
		r.say("%s stood still and was removed, %s was removed and is empty, %s is dead, %s go on", old.name, gone.name, dead.name, names(out[:2]))
		woke = true
		recorded.Pause(r.ctx, 2500*time.Millisecond)
		if masters := r.masters("s1"); len(masters) > 1 {
			r.fault("two masters: %s", names(masters))
		}
		r.start(dead)
		old.kill()
		r.anew(old)
		if err := dead.waitReady(r.ctx, waitLimit); err != nil {
			r.say("%v", err)
		}
		recorded.Pause(r.ctx, 500*time.Millisecond)
	}
}

// anew starts a node that does not run with an empty directory, or without its replica set's schema.
func (r *run) anew(n *node) {
	if n.database != nil {
		r.must(pgtest.Exec(n.database.primary.URL(), "drop schema "+n.schema()+" cascade"))
	} else if _, err := n.setAside(); err != nil {
		r.fault("%v", err)
	}
	r.start(n)
}

// membership tells which nodes are members of s1, and which could be.
func (r *run) membership() (in, out []*node, err error) {
	members, err := r.members(r.ctx, "s1")
	for _, n := range r.nodes {
		switch {
		case slices.Contains(members, n.name):
			in = append(in, n)
		case n.set == "s1":
			out = append(out, n)
		}
	}
	return in, out, err
}

// disturb kills a node, lets it stand still, or disturbs its wires, for a moment.
func (r *run) disturb(rnd *rand.Rand) {
	n := r.nodes[rnd.IntN(len(r.nodes))]
	others := r.others(n)
	other := others[rnd.IntN(len(others))]
	wait := func(from, to float64) { r.pauseBy(rnd, from, to) }
	switch rnd.IntN(7) {
	case 0, 1:
		r.say("kill %s", n.name)
		n.kill()
		wait(0.2, 2)
		r.start(n)
	case 2:
		r.say("%s stands still", n.name)
		n.freeze()
		wait(detection-0.3, detection+2.5)
		n.thaw()
	case 3:
		r.say("%s does not reach %s", n.name, other.name)
		heal := r.wires.cut(way{n.name, other.name})
		wait(detection+0.5, detection+3.5)
		heal()
	case 4:
		r.say("%s and %s do not reach each other", n.name, other.name)
		heal := r.wires.cut(both(n, []*node{other}, true, false)...)
		wait(detection+0.5, detection+3.5)
		heal()
	case 5:
		gossip := rnd.IntN(2) == 0
		r.say("%s reaches nobody and is reached by nobody, gossip too: %v", n.name, gossip)
		heal := r.wires.cut(both(n, others, true, gossip)...)
		wait(detection+0.5, detection+3.5)
		heal()
	case 6:
		by := time.Duration(5+rnd.IntN(100)) * time.Millisecond
		r.say("the wires of %s are slow by %v", n.name, by)
		heal := r.wires.slow(by, both(n, others, true, false)...)
		wait(1, 4)
		heal()
	}
}

func cuts(r *run) {
	for r.more() {
		r.disturb(r.rnd)
		r.pause(0.2, 1.2)
	}
}

// clocks sets one node's wall clock wrong for a while. Delays and retries may follow it then, but not
// when it is right again.
func clocks(r *run) {
	n := r.pick()
	r.atEnd(func() { n.setClock(0) })
	for r.more() {
		if r.placement == placement.ByMaster {
			n = r.masterOr(0.25) // The others own no partitions.
		}
		by := []time.Duration{30 * time.Second, -30 * time.Second, 10 * time.Minute, -10 * time.Minute, 2 * time.Hour, -2 * time.Hour}[r.rnd.IntN(6)]
		r.say("the clock of %s is wrong by %v", n.name, by)
		n.setClock(by)
		r.pause(1, 3)
		if r.chance(0.5) { // its partitions go to a node with another clock, or come back to it
			victim := n
			if r.chance(0.5) {
				victim = r.pick()
			}
			r.say("kill %s", victim.name)
			victim.kill()
			r.pause(0.5, 1.5)
			r.start(victim)
		}
		r.say("the clock of %s is right", n.name)
		n.setClock(0)
		r.pause(0.5, 2)
	}
}

// wrongStarts starts nodes with a clock that is wrong. Until it is right such a node must leave the queues to
// the others. It would take ids for so old that they can be forgotten, so tasks that have ended are added again.
func wrongStarts(r *run) {
	ended := r.endTasks()
	for r.more() {
		n := r.pick()
		by := []time.Duration{30 * time.Second, -30 * time.Second, 2 * time.Hour, -2 * time.Hour}[r.rnd.IntN(4)]
		r.say("kill %s, and start it with a clock that is wrong by %v", n.name, by)
		n.kill()
		r.atEnd(func() { n.setClock(0) })
		n.setClock(by)
		r.start(n)
		if r.placement == placement.ByMaster {
			r.makeMaster(n) // Only then could it get partitions.
		}
		ready := false
		for until := time.Now().Add(2500 * time.Millisecond); time.Now().Before(until); recorded.Pause(r.ctx, 50*time.Millisecond) {
			ready = ready || n.ready()
		}
		if ready {
			r.fault("%s was ready with a clock that is wrong by %v", n.name, by)
		}
		for i, task := range ended {
			r.addAgain(r.endedClient(n, i), task)
		}
		r.say("the clock of %s is right", n.name)
		n.setClock(0)
		if err := n.waitReady(r.ctx, waitLimit); err != nil {
			r.fault("%v", err)
		}
	}
}

// endTasks adds tasks to queues of their own, which lie on all nodes, and completes them.
func (r *run) endTasks() (tasks []*v1.TaskSpec) {
	for i := range 12 {
		task := recorded.NewTask(100)
		c := r.endedClient(r.nodes[0], i)
		err := r.eventually(waitLimit, func() error {
			if _, err := c.Add(r.ctx, []*v1.TaskSpec{task}); err != nil {
				return err
			}
			leased, err := c.Poll(r.ctx, 1, time.Second, leaseTime)
			if err == nil && len(leased) == 0 {
				err = errors.New("no task came")
			}
			if err == nil {
				_, err = c.Complete(r.ctx, leased)
			}
			return err
		})
		if err != nil {
			r.fault("ending a task: %v", err)
			continue
		}
		tasks = append(tasks, task)
	}
	return tasks
}

func (r *run) endedClient(n *node, i int) *recorded.Client {
	c := recorded.New(n.conn, history.NewRecorder(), fmt.Sprintf("ended-%d", i), "repeater at "+n.name)
	c.Limit = time.Second
	return c
}

// addAgain adds a task that has ended. It must not come back.
func (r *run) addAgain(c *recorded.Client, task *v1.TaskSpec) {
	_, _ = c.Add(r.ctx, []*v1.TaskSpec{task}) // without an answer it was perhaps added
	if leased, _ := c.Poll(r.ctx, 1, 0, leaseTime); len(leased) > 0 {
		r.fault("a task of queue %s came back after its completion, because its add was repeated", c.Queue)
	}
}
