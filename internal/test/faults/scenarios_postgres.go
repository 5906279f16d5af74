//go:build linux

package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios in which PostgreSQL fails, or the way to it.

// must notes an error, and tells whether there was none.
func (r *run) must(err error) bool {
	if err != nil {
		r.fault("%v", err)
	}
	return err == nil
}

// outages kills or stops PostgreSQL or its pooler, sometimes together with the master.
func outages(r *run) {
	defer r.impatient()()
	m := r.databases[0].primary
	for r.more() {
		what, end, restart := "kill PostgreSQL", m.Kill, m.Restart
		if m.pooler != nil && r.chance(0.5) {
			what, end, restart = "kill PgBouncer", m.pooler.Kill, m.pooler.Restart
		} else if r.chance(0.2) {
			what, end = "stop PostgreSQL", m.Stop
		}
		master := r.masterOr(0)
		r.say("%s", what)
		r.must(end())
		if r.chance(0.3) {
			r.say("kill %s, the master", master.name)
			master.kill()
		}
		r.pause(0, 3)
		r.must(restart())
		r.start(master)
		r.pause(1, 3)
	}
}

// resets breaks connections to PostgreSQL. Most are silent in one direction first, so that a request or its answer is under way.
func resets(r *run) {
	defer r.impatient()()
	broken := 0
	for r.more() {
		n := r.masterOr(0.2)
		heal := r.wires.cut([][]way{nil, {n.toDatabase()}, {n.fromDatabase()}}[r.rnd.IntN(3)]...)
		r.pause(0, 0.05)
		broken += r.wires.reset(n.toDatabase())
		heal()
		r.pause(0, 0.5)
	}
	if r.say("%d connections were broken", broken); broken == 0 {
		r.fault("no connection was broken, which proves nothing")
	}
}

// depose harms the master of s1, and waits until another node leads and tasks are added again.
func (r *run) depose(harm func(old *node)) (old *node) {
	if !r.must(r.eventually(waitLimit, func() error {
		masters := r.masters("s1")
		if len(masters) != 1 {
			return fmt.Errorf("s1 has %d masters", len(masters))
		}
		old = masters[0]
		return nil
	})) {
		return r.pick()
	}
	began := time.Now()
	harm(old)
	r.must(r.eventually(waitLimit, func() error {
		if len(without(r.masters("s1"), old)) == 0 {
			return fmt.Errorf("nobody takes over from %s", old.name)
		}
		return nil
	}))
	r.say("another node leads after %.1f s", time.Since(began).Seconds())
	since := r.recorder.Now()
	r.must(r.eventually(waitLimit, func() error {
		if _, found := firstAdd(r.recorder.Records(), since); !found {
			return fmt.Errorf("no task is added since another node took over from %s", old.name)
		}
		return nil
	}))
	return old
}

// thaws wakes a master after another has taken over. Sometimes it hears nothing from the others, or from the database, at first.
func thaws(r *run) {
	defer r.impatient()()
	for r.more() {
		old := r.depose(func(old *node) {
			r.say("%s, the master, stands still", old.name)
			old.freeze()
		})
		ways := [][]way{nil, both(old, r.others(old), true, true), {old.toDatabase()}}[r.rnd.IntN(3)]
		heal := r.wires.cut(ways...)
		r.say("%s goes on; cut: %v", old.name, ways)
		old.thaw()
		r.pause(0.5, 1.5)
		heal()
		r.pause(0.5, 1.5)
	}
}

// strands cuts the master off from PostgreSQL, in one direction or both. Clients and other nodes still reach it.
func strands(r *run) {
	defer r.impatient()()
	for r.more() {
		heal := func() {}
		r.depose(func(old *node) {
			ways := [][]way{{old.toDatabase()}, {old.fromDatabase()}, {old.toDatabase(), old.fromDatabase()}}[r.rnd.IntN(3)]
			r.say("%s, the master, is cut off: %v", old.name, ways)
			heal = r.wires.cut(ways...)
		})
		r.pause(0, 1)
		heal()
		r.pause(0.5, 1.5)
	}
}

// promote ends the primary, and the master too if asked, and promotes the standby.
func (r *run) promote(withMaster bool) {
	d, master := r.databases[0], r.masterOr(0)
	if withMaster {
		r.say("kill %s, the master", master.name)
		master.kill()
	}
	r.say("the primary fails")
	r.must(d.primary.fail())
	r.pause(0, 1)
	r.must(d.standby.Promote())
	r.say("the standby is promoted")
	r.start(master)
}

// failovers promotes a synchronous standby. While that lags, commits wait, and the primary has some that the standby never gets.
func failovers(r *run) {
	defer r.impatient()()
	standby := r.databases[0].standby
	lag := func(most float64) {
		r.must(standby.Lag())
		r.say("the standby lags")
		r.pause(0.3, most)
	}
	r.pause(0.5, 1.5)
	switch r.variant {
	case "lag":
		lag(2)
		r.must(standby.CatchUp())
		r.say("the standby has caught up")
		r.pause(1, 2)
		lag(2)
	case "long": // Nodes give up their commits meanwhile, and try to take over.
		lag(2)
		recorded.Pause(r.ctx, 15*time.Second)
	}
	r.promote(r.chance(0.3))
	recorded.Pause(r.ctx, time.Until(r.end))
}

// lostCommits promotes an asynchronous standby that lacks acknowledged commits. The replica set must stop until an operator
// accepts the loss. Then it must have exactly what it had when the lag began.
func lostCommits(r *run) {
	standby := r.databases[0].standby
	r.pause(1, 2)
	has, err := r.atRest(standby.CatchUp, standby.Lag)
	r.must(err)
	r.say("the standby lags")
	recorded.Pause(r.ctx, 3*time.Second)
	if _, found := firstAdd(r.recorder.Records(), has.done); !found {
		r.fault("nothing was added during the lag, which proves nothing")
	}
	r.promote(r.variant == "master")
	promoted := r.recorder.Now()

	if !r.must(r.eventually(waitLimit, r.stoppedByLoss)) {
		return
	}
	r.say("the replica set has stopped")
	recorded.Pause(r.ctx, 4*time.Second) // long enough for any node to take over
	r.must(r.stoppedByLoss())
	r.load.abort()
	before := r.recorder.Records()
	if i := slices.IndexFunc(before, func(x history.Record) bool { return x.Outcome == history.OK && x.Start > promoted }); i >= 0 {
		r.fault("%s of task %s was acknowledged after commits were lost", before[i].Op, before[i].Task)
	}
	r.goOnFrom(has, "accept-loss", standby.URL())
}

// atRest takes steps that copy the database. With no call of the load under way, the history tells exactly what the copy has.
func (r *run) atRest(steps ...func() error) (has taken, err error) {
	defer r.load.rest()()
	recorded.Pause(r.ctx, 2*clockError)
	has.began = r.recorder.Now()
	err = inTurn(steps...)
	has.done = r.recorder.Now()
	recorded.Pause(r.ctx, 2*clockError)
	return has, err
}

// goOnFrom judges the history of the aborted load, accepts the loss with a command, and goes on with what the database has.
func (r *run) goOnFrom(has taken, command, url string) {
	r.violated(slices.DeleteFunc(history.Check(r.recorder.Records(), r.rules()).Violations, func(v history.Violation) bool {
		return v.Kind == history.Lost // The queue is not empty yet. What must not be lost is judged in the end.
	}))

	r.acceptLoss(command, url)
	r.recorder = rewound(r.recorder, has)
	r.load = startLoad(r.ctx, r.recorder, r.nodes, r.scenario.taskRate(), r.seed+1, r.scenario)
	recorded.Pause(r.ctx, 2*time.Second)
}

// stoppedByLoss wants the red alert, and nodes that run but are not ready.
func (r *run) stoppedByLoss() error {
	for _, n := range r.nodes {
		if !n.running() || n.ready() {
			return fmt.Errorf("after commits were lost, %s runs: %v, and is ready: %v", n.name, n.running(), n.ready())
		}
	}
	return r.hasAlert("red", "LOST_COMMITS")
}

// acceptLoss runs the command, waits until the nodes have ended, and starts them again.
func (r *run) acceptLoss(command, url string) {
	for _, n := range r.nodes {
		n.unsupervise()
	}
	out, err := harness.Command(r.ctx, r.program, "postgres", command, "--postgres-url", url, "--postgres-schema", r.nodes[0].schema(), "--yes").CombinedOutput()
	r.say("%s: %s", command, out)
	if err != nil {
		r.fault("%s: %v: %s", command, err, out)
	}
	r.must(r.eventually(waitLimit, func() error {
		if i := slices.IndexFunc(r.nodes, (*node).running); i >= 0 {
			return fmt.Errorf("%s does not end after %s", r.nodes[i].name, command)
		}
		return nil
	}))
	r.start(r.nodes...)
	for _, n := range r.nodes {
		r.must(n.waitReady(r.ctx, waitLimit))
	}
}
