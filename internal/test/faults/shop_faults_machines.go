//go:build linux

package main

import (
	"errors"
	"fmt"
	"time"
)

// stepClock sets the clock of a node wrong, and checks on a schedule and a delayed task that no decision has followed it.
func (r *shopRun) stepClock() error {
	const period = 5 * time.Second
	n, err := r.victim()
	if err != nil {
		return err
	}
	// A paused queue needs no worker.
	err = r.enter("switchyard queue create ticks", "switchyard queue pause ticks", "switchyard add ticks later --delay 50m",
		fmt.Sprintf("switchyard schedule put ticks tick --every %v", period))
	if err != nil {
		return err
	}
	began := time.Now()
	by := []time.Duration{time.Hour, -time.Hour, 8 * 24 * time.Hour, -8 * 24 * time.Hour}[r.rnd.IntN(4)]
	r.say("the clock of %s is wrong by %v", n.name, by)
	n.setClock(by)
	err = r.endure(lastingFault{wrongClock, n, []string{"clock_wrong"}, []string{"SwitchyardClockWrong"}}, func() error {
		master, err := r.findMaster()
		if master == n {
			r.blame(n.name + " has stayed the master with a wrong clock")
		}
		r.say("the clock of %s is right", n.name)
		n.setClock(0)
		return err
	})
	if err != nil {
		return err
	}
	r.sleep(4 * period)
	var queue struct{ Counts struct{ Ready, Delayed int } }
	if err := r.query(&queue, "queue", "describe", "ticks"); err != nil {
		return err
	}
	// The last run may be under way.
	due := int(time.Since(began) / period)
	if c := queue.Counts; c.Delayed != 1 || c.Ready < due-2 || c.Ready > due+2 {
		r.blame(fmt.Sprintf("after a wrong clock, %d tasks are ready instead of %d, and %d are delayed instead of 1", c.Ready, due, c.Delayed))
	}
	return r.enter("switchyard queue delete ticks --force --yes")
}

// deafenNode lets neither clients nor other nodes call a node. Its own calls, its gossip and Prometheus still work.
func (r *shopRun) deafenNode() error {
	n, err := r.victim()
	if err != nil {
		return err
	}
	r.say("nobody can call %s", n.name)
	heal := r.wires.cut(way{clients, n.name}, way{otherNodes, n.name})
	defer heal()
	// The operator knows, and asks the others.
	serving := r.serving
	r.serving = without(serving, n)
	_, noMaster := r.findMaster()
	return r.endure(lastingFault{deafNode, n, []string{"node_unreachable"}, []string{"SwitchyardMemberSilent"}}, func() error {
		r.say("%s can be called again", n.name)
		heal()
		r.serving = serving
		return errors.Join(noMaster, r.awaitHealthy())
	})
}
