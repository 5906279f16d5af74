//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios in which data directories are copied, which operators do although they are told not to. No rule can keep
// the members from losing sight of acknowledged tasks then. But it must show, and the tasks must not be deleted.

// heldBackName is the file with which a server refuses to use a data directory.
const heldBackName = "do-not-start"

// heldBack waits until a directory is not used any more.
func (r *run) heldBack(data string) error {
	return r.eventually(waitLimit, func() error {
		_, err := os.Stat(filepath.Join(data, heldBackName))
		return err
	})
}

// forgets makes two members forget what the third one knows. That one has to stop and to keep it, and a person
// gets it back from there. Nobody calls while the two serve, so nothing at all may be missing in the end.
func forgets(r *run) {
	for r.more() {
		nodes := r.choose(3)
		old, knows, behind := nodes[0], nodes[1], nodes[2]
		if _, err := old.stop(); err != nil {
			r.fault("%v", err)
		}
		saved := old.data + ".copy"
		if err := errors.Join(os.RemoveAll(saved), copyDirectory(old.data, saved)); err != nil {
			r.fault("the test's own: %v", err)
			return
		}
		r.start(old)
		if err := r.whole(); err != nil {
			r.fault("%v", err)
			return
		}
		behind.kill()
		r.say("%s is dead, and %s and %s go on", behind.name, old.name, knows.name)
		// A member notes what is committed once a second, and the election must not use up that time.
		if err := r.twoHaveAMaster(); err != nil {
			r.fault("%v", err)
			return
		}
		recorded.Pause(r.ctx, time.Duration(1500+r.rnd.IntN(1000))*time.Millisecond)

		goOn := r.load.rest()
		knows.excuse(true)
		if r.chance(0.5) {
			knows.kill()
		} else {
			knows.freeze()
		}
		err := r.rollBack(old, saved)
		r.start(behind)
		err = errors.Join(err, r.twoHaveAMaster())
		r.say("%s and %s go on, and %s is back", old.name, behind.name, knows.name)
		knows.thaw()
		r.start(knows)
		if err := errors.Join(err, r.heldBack(knows.data), r.alertNames(knows)); err != nil {
			r.fault("%s has what the others forgot, and does not say so: %v; %s", knows.name, err, knows.lastWords())
		}
		if err := r.recoverFrom(knows); err != nil {
			r.fault("recovering from %s: %v; %s", knows.name, err, knows.lastWords())
		}
		knows.excuse(false)
		goOn()
		r.pause(1, 2)
	}
}

func (r *run) twoHaveAMaster() error {
	return r.eventually(waitLimit, func() error {
		if r.master("s1") == nil {
			return errors.New("the two have no master")
		}
		return nil
	})
}

// alertNames waits until a red alert says that a node holds what the others have forgotten.
func (r *run) alertNames(n *node) error {
	return r.eventually(waitLimit, func() error {
		store, err := r.describe(r.ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(store.GetAlerts(), func(a *v1.StoreAlert) bool {
			return a.GetLevel() == "red" && strings.Contains(a.GetText(), "member "+n.name+" has stopped, because it holds committed")
		}) {
			return fmt.Errorf("no alert says that %s holds what the others forgot: %v", n.name, store.GetAlerts())
		}
		return nil
	})
}

// recoverFrom does what the documentation tells an operator to do when one member has the best data.
func (r *run) recoverFrom(n *node) error {
	for _, m := range r.nodes {
		m.kill()
	}
	if err := command(n.program, "recover", n.data, "--yes"); err != nil {
		return err
	}
	r.start(n)
	return r.refill(r.others(n))
}

// refill starts nodes with empty directories and adds them to the replica set.
func (r *run) refill(nodes []*node) error {
	for _, m := range nodes {
		m.kill()
		r.anew(m)
	}
	for _, m := range nodes {
		if err := r.eventually(waitLimit, func() error { return r.askCluster(r.ctx, addMember(m)) }); err != nil {
			return err
		}
	}
	return r.whole()
}

// copies starts a spare machine as a member of the replica set, with the member's name and data.
func copies(r *run) {
	machine := r.nodes[len(r.nodes)-1]
	members := without(r.nodes, machine)
	machine.excuse(true)
	for r.more() {
		order := r.rnd.Perm(len(members))
		victim, other, behind := members[order[0]], members[order[1]], members[order[2]]
		machine.kill()
		var err error
		if r.variant == "moved" {
			err = r.moves(victim, machine)
		} else {
			err = r.copied(victim, other, behind, machine)
		}
		machine.kill()
		r.start(victim)
		if err = errors.Join(err, r.configure(machine)); err != nil {
			r.fault("%v; %s", err, machine.lastWords())
		}
		r.start(machine)
		if err := r.whole(); err != nil {
			r.fault("%v", err)
		}
	}
}

// moves kills a member and starts it at once on another machine with its disk, as Kubernetes does.
func (r *run) moves(victim, machine *node) error {
	victim.kill()
	if err := r.configureAs(machine, victim.name, victim.data); err != nil {
		return err
	}
	r.say("%s moves to the machine of %s", victim.name, machine.name)
	began := time.Now()
	r.start(machine)
	if err := machine.waitReady(r.ctx, waitLimit); err != nil {
		return err
	}
	r.say("it is ready after %.2f s", time.Since(began).Seconds())
	return r.whole()
}

// copied starts a copy of a member beside it. Then only one other member and the copy are there, of which the
// one has missed what was acknowledged meanwhile: the copy must not make it the master.
func (r *run) copied(victim, other, behind, machine *node) error {
	if _, err := victim.stop(); err != nil {
		return err
	}
	saved := victim.data + ".copy"
	if err := errors.Join(os.RemoveAll(saved), copyDirectory(victim.data, saved), r.configureAs(machine, victim.name, saved)); err != nil {
		return err
	}
	r.start(victim)
	if err := victim.waitReady(r.ctx, waitLimit); err != nil {
		return err
	}
	r.say("a copy of %s runs on the machine of %s", victim.name, machine.name)
	r.start(machine)
	behind.kill()
	// If the original died before the copy has met it, the copy would be a member that starts from older data,
	// which nobody can detect. A copy that is not held back at all shows below.
	_ = r.eventually(waitLimit/4, func() error {
		_, err := os.Stat(filepath.Join(saved, heldBackName))
		return err
	})
	recorded.Pause(r.ctx, time.Duration(500+r.rnd.IntN(1500))*time.Millisecond)
	victim.kill()
	other.kill()
	r.start(behind)
	alone, cancel := context.WithTimeout(r.ctx, 4*time.Second)
	defer cancel()
	for recorded.Pause(alone, 50*time.Millisecond) {
		if behind.isMaster() || machine.isMaster() {
			return fmt.Errorf("a copy of %s has helped to elect a master that lacks acknowledged tasks", victim.name)
		}
	}
	r.start(victim, other)
	return r.heldBack(saved)
}

// rivals makes the mistakes that leave a replica set with two groups after "switchyard recover". The group that
// clients are using must go on, and the other one must stop.
func rivals(r *run) {
	mistake := r.recoverTooEarly
	if r.variant == "return" {
		mistake = r.formerMembersReturn
	}
	for r.more() {
		n := r.masterOr(0.5)
		if err := errors.Join(mistake(n), r.whole()); err != nil {
			r.fault("%v; %s", err, n.lastWords())
			return
		}
		r.pause(1, 2)
	}
}

// recoverTooEarly recovers a member while the others are still serving.
func (r *run) recoverTooEarly(n *node) error {
	n.excuse(true)
	defer n.excuse(false)
	n.kill()
	if err := command(n.program, "recover", n.data, "--yes"); err != nil {
		return err
	}
	r.say("%s is recovered while the others run", n.name)
	r.start(n)
	if err := r.heldBack(n.data); err != nil {
		return fmt.Errorf("%s serves beside the replica set that it was recovered from: %w", n.name, err)
	}
	n.kill()
	r.anew(n)
	return nil
}

// formerMembersReturn recovers a member as documented, but then starts the others with their old data.
func (r *run) formerMembersReturn(n *node) error {
	// Only the master is sure to have everything that was acknowledged.
	goOn := r.load.rest()
	err := r.eventually(waitLimit, func() error {
		if n = r.master("s1"); n == nil {
			return errors.New("there is no master")
		}
		return nil
	})
	for _, m := range r.nodes {
		m.kill()
	}
	goOn()
	if err != nil {
		return err
	}
	if err := command(n.program, "recover", n.data, "--yes"); err != nil {
		return err
	}
	r.start(n)
	if err := r.eventually(waitLimit, func() error {
		if !n.isMaster() {
			return fmt.Errorf("%s is not the master after its recovery", n.name)
		}
		return nil
	}); err != nil {
		return err
	}
	r.say("%s is recovered, and the others return with their old data", n.name)
	for _, m := range r.others(n) {
		m.excuse(true)
		defer m.excuse(false)
		r.start(m)
	}
	for _, m := range r.others(n) {
		if err := r.heldBack(m.data); err != nil {
			return fmt.Errorf("%s runs on data from before the recovery: %w", m.name, err)
		}
	}
	return r.refill(r.others(n))
}
