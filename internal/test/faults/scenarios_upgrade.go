//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/placement"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

func newestRelease(r *run) error {
	commits := releases.Commits()
	return r.startAs(commits[len(commits)-1])
}

// rolling is a run in which the nodes change between the newest release and this version.
type rolling struct {
	*tied
	old string // the release's program
}

func rollingUpgrade(r *run) {
	u := rolling{newTied(r), r.nodes[0].program}
	if err := u.startSDK(); err != nil {
		r.fault("%v", err)
		return
	}
	defer u.drain()
	if err := u.roll(); err != nil {
		r.fault("%v", err)
	}
}

// roll ends at the first step that fails, because the later ones would only repeat that.
func (u rolling) roll() error {
	u.flow()
	for round, program := range []string{u.program, u.old, u.program} {
		u.schedule(fmt.Sprint("round-", round))
		nodes := u.choose(len(u.nodes))
		for i, n := range nodes {
			if round == 2 && i == len(nodes)-1 {
				if err := u.cannotFinish(nodes[0], n); err != nil {
					return err
				}
			}
			if err := u.change(n, program); err != nil {
				return err
			}
		}
	}
	u.schedule("finished")
	if raised, err := u.finish(); err != nil || !raised {
		return err
	}
	if err := errors.Join(u.placedBy(placement.ByRing), u.switchPlacement(placement.ByMaster)); err != nil {
		return err
	}
	u.flow()
	u.killOne()
	if err := errors.Join(u.whole(), u.placedBy(placement.ByMaster)); err != nil {
		return err
	}
	u.schedule("switched")
	u.flow()
	return u.oldStaysOut(u.pick())
}

// change restarts a node with a program, sometimes kills any node afterwards, and waits until tasks flow.
func (u rolling) change(n *node, program string) error {
	if n.running() {
		u.down(n, u.chance(0.3))
	}
	u.say("%s starts as %s", n.name, program)
	n.use(program)
	if err := errors.Join(u.up(n), u.whole()); err != nil {
		return err
	}
	if program == u.program {
		if err := u.tryResults(n); err != nil {
			return err
		}
	}
	if u.chance(0.4) {
		u.killOne()
	} else {
		u.flow()
	}
	return errors.Join(u.up(u.nodes...), u.whole())
}

// tryResults asks a node of this version for its level. If that has results, the load uses them from now on, and otherwise
// the node must refuse them.
func (u rolling) tryResults(n *node) error {
	s, err := u.statusIs(n, "it has a level", func(s upgradeStatus) bool { return s.Level > 0 })
	if err != nil {
		return err
	}
	if results, _ := feature.Named(feature.Results); s.Level < int(results.Level) {
		return u.eventually(waitLimit, func() error { return u.refusesResults(n) })
	}
	u.load.results.Store(true)
	return u.eventually(waitLimit, func() error {
		if seen := history.Check(u.recorder.Records(), u.rules()); seen.Results < leastTasks || seen.Resumed == 0 {
			return fmt.Errorf("only %d results and %d checkpoints are seen", seen.Results, seen.Resumed)
		}
		return nil
	})
}

// refusesResults tries results on a task of the load, and then abandons it. The history tells whether the task has come back.
func (u rolling) refusesResults(n *node) error {
	c := u.client(n)
	c.Results = true
	tasks, err := c.Poll(u.ctx, 1, time.Second, leaseTime)
	if len(tasks) == 0 {
		return errors.Join(fmt.Errorf("%s hands out no task", n.name), err)
	}
	_, checkpoint := c.Checkpoint(u.ctx, tasks)
	_, result := c.Complete(u.ctx, tasks)
	_, await := c.Await(u.ctx, []string{tasks[0].Id}, 0)
	for what, answer := range map[string]error{"a checkpoint": checkpoint, "a result": result, "an await": await} {
		if answer == nil {
			u.fault("%s accepts %s before the upgrade is finished", n.name, what)
		} else if reason.Of(answer) != reason.FeatureNotEnabled {
			return fmt.Errorf("%s answers %s with: %w", n.name, what, answer)
		}
	}
	u.say("%s answers a result with: %v", n.name, result)
	return nil
}

// upgradeStatus is what `cluster upgrade status` prints.
type upgradeStatus struct {
	Level     int  `json:"level"`
	Newest    int  `json:"newest_level"`
	Pending   bool `json:"pending"`
	CanFinish bool `json:"can_finish"`
}

// command runs `cluster upgrade` against a node.
func (u rolling) command(n *node, name string) ([]byte, error) {
	return u.switchyard(u.ctx, n, "cluster", "upgrade", name)
}

// statusIs waits until a node's status meets a condition.
func (u rolling) statusIs(n *node, what string, ok func(upgradeStatus) bool) (s upgradeStatus, err error) {
	err = u.eventually(waitLimit, func() error {
		out, err := u.command(n, "status")
		if err == nil {
			err = json.Unmarshal(out, &s)
		}
		if err == nil && !ok(s) {
			err = fmt.Errorf("%s does not say that %s: %s", n.name, what, out)
		}
		return err
	})
	return s, err
}

// cannotFinish asks an upgraded node to finish while another is old, and again when that one is down. The old one stays down.
func (u rolling) cannotFinish(upgraded, old *node) error {
	before, err := u.statusIs(upgraded, "it has a level", func(s upgradeStatus) bool { return s.Level > 0 })
	if err != nil || !before.Pending { // else this version has no level that the release lacks
		return err
	}
	refused := func(while string) error {
		_, refusal := u.command(upgraded, "finish")
		if refusal == nil {
			return fmt.Errorf("the upgrade was finished while %s is %s", old.name, while)
		}
		u.say("%v", refusal)
		_, err := u.statusIs(upgraded, "it cannot finish", func(s upgradeStatus) bool { return s.Level == before.Level && !s.CanFinish })
		return err
	}
	if _, err := u.switchyard(u.ctx, upgraded, "cluster", "placement", placement.ByMaster); err == nil && before.Level < int(feature.Fourth) {
		return fmt.Errorf("the placement was switched while %s is old", old.name)
	}
	if err := refused("old"); err != nil {
		return err
	}
	u.down(old, u.chance(0.5))
	// Once tasks flow again, the others have noticed.
	u.flow()
	return refused("old and down")
}

// finish raises the level, if this version has one that the release lacks.
func (u rolling) finish() (raised bool, err error) {
	asked := u.pick()
	before, err := u.statusIs(asked, "it can finish", func(s upgradeStatus) bool { return s.CanFinish || !s.Pending })
	if err != nil {
		return false, err
	}
	for range 2 { // the second has nothing to do, and succeeds
		if _, err := u.command(asked, "finish"); err != nil {
			return false, err
		}
	}
	for _, n := range u.nodes {
		if _, err := u.statusIs(n, "the upgrade is finished", func(s upgradeStatus) bool { return s.Level == s.Newest && !s.Pending }); err != nil {
			return false, err
		}
	}
	u.say("the upgrade is finished")
	u.flow()
	return before.Pending, u.tryResults(asked)
}

// oldStaysOut tries the release's program in the place of a node: on its directory, and as a new node.
func (u rolling) oldStaysOut(n *node) error {
	u.down(n, u.chance(0.5))
	n.use(u.old)
	const who = "the old program on a finished directory"
	check := u.unchanged(n, who)
	if !u.keptOut(n, who) {
		u.fault("%s does not end", who)
	}
	check()

	if err := u.configureAs(n, "newcomer", filepath.Join(u.dir, "newcomer")); err != nil {
		return err
	}
	u.keptOut(n, "an old node with an empty directory")
	n.use(u.program)
	if err := errors.Join(u.configure(n), u.up(n), u.whole()); err != nil {
		return err
	}
	u.flow()
	return nil
}
