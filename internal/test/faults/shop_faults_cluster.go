//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// victim returns the master in most cases, and otherwise any member.
func (r *shopRun) victim() (*node, error) {
	if r.chance(0.3) {
		return r.serving[r.rnd.IntN(len(r.serving))], nil
	}
	return r.findMaster()
}

func (r *shopRun) pauseNode() error {
	n, err := r.victim()
	if err != nil {
		return err
	}
	d := r.between(0.3, 4)
	r.say("%s stands still for %v", n.name, d)
	n.freeze()
	r.sleep(d)
	n.thaw()
	r.sleep(r.between(0.5, 2))
	return nil
}

func (r *shopRun) slowLog() error {
	n, err := r.victim()
	if err != nil {
		return err
	}
	r.slowLogsOf([]*node{n}, r.between(0.1, 2))
	r.slowLogsOf(r.serving, r.between(0.1, 0.6))
	return nil
}

func (r *shopRun) slowLogsOf(slow []*node, delay time.Duration) {
	for _, n := range slow {
		r.say("each write to the log of %s takes %v", n.name, delay)
		n.slowDisk(inLog, delay)
	}
	r.sleep(r.between(4, 8))
	for _, n := range slow {
		n.slowDisk(inLog, 0)
	}
	r.sleep(r.between(0.5, 2))
}

// loseAnswers lets requests through, holds their answers back, and then breaks the connections.
func (r *shopRun) loseAnswers() error {
	var answers []way
	for _, n := range r.serving {
		answers = append(answers, way{n.name, clients})
	}
	heal := r.wires.cut(answers...)
	r.sleep(r.between(0.1, 0.5))
	broken := 0
	for _, n := range r.serving {
		broken += r.wires.reset(way{clients, n.name})
	}
	heal()
	r.say("%d connections of clients have lost their answers", broken)
	r.sleep(r.between(2, 5))
	return nil
}

func (r *shopRun) killNode() error {
	n, err := r.victim()
	if err != nil {
		return err
	}
	r.say("%s is killed", n.name)
	n.kill()
	r.sleep(r.between(0.5, 3))
	err = r.up(n)
	r.sleep(r.between(0.5, 2))
	return err
}

// fillVolume fills the volume of the first node within some seconds, and keeps it full until the fault's time is over.
func (r *shopRun) fillVolume() error {
	n := r.nodes[0]
	if err := r.enter("switchyard shard hand-over s1 " + n.name); err != nil {
		return err
	}
	ballast, err := os.Create(filepath.Join(n.data, "ballast"))
	if err != nil {
		return err
	}
	n.excuse(true)
	defer n.excuse(false)
	r.say("the volume of %s fills up", n.name)
	filling, stop := context.WithCancel(r.ctx)
	full := make(chan struct{})
	var filler sync.WaitGroup
	filler.Go(func() { keepFull(filling, ballast, sync.OnceFunc(func() { close(full) })) })
	<-full
	r.say("it is full")
	fault := lastingFault{fullVolume, n, []string{"disk_full", "disk_low"}, []string{"SwitchyardDiskFull", "SwitchyardDiskFilling"}}
	return r.endure(fault, func() error {
		stop()
		filler.Wait()
		r.say("%s has room again", n.name)
		return errors.Join(ballast.Close(), os.Remove(ballast.Name()), r.awaitHealthy())
	})
}

// keepFull lets a file take whatever space there is, until ctx ends.
func keepFull(ctx context.Context, file *os.File, isFull func()) {
	defer isFull()
	for piece := make([]byte, 8<<20); recorded.Pause(ctx, 200*time.Millisecond); {
		if _, err := file.Write(piece); err != nil {
			isFull()
		}
	}
}

// replaceMember spares the first node, which has the small volume. The shop keeps the addresses that it was started with.
func (r *shopRun) replaceMember() error {
	old := r.nodes[1+r.rnd.IntN(2)]
	next := r.replacement()
	r.say("%s is lost, and %s replaces it", old.name, next.name)
	old.kill()
	r.serving = without(r.serving, old)
	r.end = time.Now().Add(r.between(1, 4))
	return r.endure(lastingFault{lostMember, old, []string{"node_unreachable"}, []string{"SwitchyardNodeDown"}}, func() error {
		return r.putInPlace(next, old)
	})
}

func (r *shopRun) putInPlace(next, old *node) error {
	r.start(next)
	if r.engine == onRaft { // On PostgreSQL, members join and leave by starting and stopping.
		if err := r.enter("switchyard shard add-member s1 "+next.name, "switchyard shard remove-member s1 "+old.name); err != nil {
			return err
		}
	}
	r.serving = append(r.serving, next)
	return r.scrape(r.serving)
}

// resize follows "Growing and shrinking" in docs/operations.md.
func (r *shopRun) resize() error {
	const balanced = "switchyard shard rebalance status --watch"
	partitions := func(n int) (lines []string) {
		for _, queue := range []string{"emails", "accounts", "orders", "invoices"} {
			lines = append(lines, fmt.Sprintf("switchyard queue update %s --partitions %d", queue, n))
		}
		return lines
	}
	r.start(r.secondSet()...)
	grow := slices.Concat([]string{"switchyard cluster add-set s2 --members 3"}, partitions(6+r.rnd.IntN(6)), []string{balanced})
	if err := r.enter(grow...); err != nil {
		return err
	}
	r.sleep(r.between(2, 5))
	shrink := slices.Concat([]string{"switchyard shard weight s2 0"}, partitions(4), []string{balanced})
	if err := r.enter(shrink...); err != nil {
		return err
	}
	for _, n := range r.secondSet() {
		if _, err := n.stop(); err != nil {
			return err
		}
	}
	return r.enter("switchyard cluster remove-set s2")
}
