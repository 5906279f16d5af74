//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// The variants of the rolling upgrade.
const (
	fromNewest = "newest"
	// fromRing begins with lastRingRelease. So it skips a level, always has features to try too early, and switches the placement.
	fromRing = "ring"
)

// lastRingRelease is the last release whose only placement is the ring.
const lastRingRelease = "e1517758"

func releaseOfVariant(r *run) error {
	if r.variant == fromRing {
		return r.startAs(lastRingRelease)
	}
	commits := releases.Commits()
	return r.startAs(commits[len(commits)-1])
}

// rolling is a run in which the nodes change between a release and this version.
type rolling struct {
	*constrainedRun
	old string // the release's program
	// level is what the cluster must be at: that of the release, until the upgrade is finished.
	level feature.Level
	// unchecked are the exercises that have only begun, the oldest first.
	unchecked []*exerciseBatch
}

func rollingUpgrade(r *run) {
	u := &rolling{constrainedRun: newConstrainedRun(r), old: r.nodes[0].program}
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
func (u *rolling) roll() error {
	u.flow()
	status, err := u.statusIs(u.pick(), "it is at the release's level", func(s upgradeStatus) bool { return s.Level == s.Newest })
	if err != nil {
		return err
	}
	u.level = feature.Level(status.Level)
	if err := u.exercise("release"); err != nil {
		return err
	}
	for round, program := range []string{u.program, u.old, u.program} {
		if err := u.changeAll(fmt.Sprint("round-", round), program, round == 2); err != nil {
			return err
		}
	}

	u.schedule("finished")
	raised, err := u.finish()
	if err != nil {
		return err
	}
	if err := u.exercise("finished"); err != nil {
		return err
	}
	if u.variant == fromRing {
		if err := errors.Join(u.placedBy(placement.ByRing), u.switchPlacement(placement.ByMaster)); err != nil {
			return err
		}
	}
	u.flow()
	u.killOne()
	if err := errors.Join(u.up(u.nodes...), u.whole(), u.placedBy(placement.ByMaster)); err != nil {
		return err
	}
	u.schedule("switched")
	u.flow()
	if raised {
		if err := u.oldStaysOut(u.pick()); err != nil {
			return err
		}
	}
	return u.checkAllBut(0)
}

// changeAll restarts the nodes with a program, one at a time. It exercises the features once while the versions are mixed, and again
// at the end.
func (u *rolling) changeAll(round, program string, tryToFinish bool) error {
	u.schedule(round)
	nodes := u.choose(len(u.nodes))
	last := len(nodes) - 1
	mixed := u.rnd.IntN(last)
	for i, n := range nodes {
		if tryToFinish && i == last {
			if err := u.cannotFinish(nodes[0], n); err != nil {
				return err
			}
		}
		if err := u.change(n, program); err != nil {
			return err
		}
		if i == mixed {
			if err := u.exercise(round + "-mixed"); err != nil {
				return err
			}
		}
	}
	return u.exercise(round)
}

// exercise begins the exercises that the level allows, and tries the others too early. It first checks those of the stage before the
// last, so what a cluster of one version has stored is checked by a cluster of the other.
func (u *rolling) exercise(stage string) error {
	var upgraded []*node
	for _, n := range u.nodes {
		_, err := u.statusIs(n, fmt.Sprint("the level is ", u.level), func(s upgradeStatus) bool { return s.Level == int(u.level) })
		if err != nil {
			return err
		}
		if n.program == u.program {
			upgraded = append(upgraded, n)
		}
	}
	if err := u.checkAllBut(1); err != nil {
		return err
	}
	batch, err := u.beginExercises(stage, u.level)
	if err != nil {
		return err
	}
	u.unchecked = append(u.unchecked, batch)
	if len(upgraded) == 0 {
		return nil
	}
	return u.tryTooEarly(stage, u.level, upgraded)
}

// checkAllBut checks the exercises that have begun, except those of the newest stages.
func (u *rolling) checkAllBut(stages int) error {
	for len(u.unchecked) > stages {
		if err := u.unchecked[0].check(); err != nil {
			return err
		}
		u.unchecked = u.unchecked[1:]
	}
	return nil
}

// change restarts a node with a program, sometimes kills any node afterwards, and waits until tasks flow.
func (u *rolling) change(n *node, program string) error {
	if n.running() {
		u.down(n, u.chance(0.3))
	}
	u.say("%s starts as %s", n.name, program)
	n.use(program)
	if err := errors.Join(u.up(n), u.whole()); err != nil {
		return err
	}
	if u.chance(0.4) {
		u.killOne()
	} else {
		u.flow()
	}
	return errors.Join(u.up(u.nodes...), u.whole())
}

// upgradeStatus is what `cluster upgrade status` prints.
type upgradeStatus struct {
	Level     int  `json:"level"`
	Newest    int  `json:"newest_level"`
	Pending   bool `json:"pending"`
	CanFinish bool `json:"can_finish"`
}

// command runs `cluster upgrade` against a node.
func (u *rolling) command(n *node, name string) ([]byte, error) {
	return u.switchyard(u.ctx, n, "cluster", "upgrade", name)
}

// statusIs waits until a node's status meets a condition.
func (u *rolling) statusIs(n *node, what string, ok func(upgradeStatus) bool) (s upgradeStatus, err error) {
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
func (u *rolling) cannotFinish(upgraded, old *node) error {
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
	if u.variant == fromRing {
		if _, err := u.switchyard(u.ctx, upgraded, "cluster", "placement", placement.ByMaster); err == nil {
			return fmt.Errorf("the placement was switched while %s is old", old.name)
		}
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
func (u *rolling) finish() (raised bool, err error) {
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
	u.level = feature.Level(before.Newest)
	u.flow()
	return before.Pending, nil
}

// oldStaysOut tries the release's program in the place of a node: on its directory, and as a new node.
func (u *rolling) oldStaysOut(n *node) error {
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
