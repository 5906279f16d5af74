//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// journey takes a cluster from Raft to PostgreSQL and back. Its nodes are six places, in which processes come and go.
type journey struct {
	*run
	born    int      // how many processes got a new name
	longest []string // the longest pause of each step
}

// usualSizes is for scenarios that judge pauses. The tiny memtables of the others stall writes during a move.
func usualSizes(r *run) error {
	r.useDefaultSizes()
	return nil
}

func journeys(r *run) {
	j := &journey{run: r}
	r.setQueue(mainQueue, 8)
	checkBallast := r.ballast(200)
	for range 3 {
		if _, err := r.newDatabase(noStandby); !r.must(err) {
			return
		}
	}
	j.retire(r.nodes[3:]...)
	// A busy machine is given more time for delivery, and so for this too.
	allowed := r.soon / 10

	j.step("to one database", allowed, func() {
		j.addSet("p1", r.databases[0], 3)
		j.drain("s1")
	})
	j.removeSets("s1")
	j.step("to three", allowed, func() {
		j.addSet("p2", r.databases[1], 1)
		j.addSet("p3", r.databases[2], 1)
		j.settle()
	})
	j.step("nodes replaced in turn", waitLimit, func() {
		for _, old := range j.inUse() {
			r.must(j.launch(old.set, old.database).waitReady(r.ctx, waitLimit))
			j.retire(old)
		}
	})
	j.step("all killed and replaced", waitLimit, j.replaceAll)
	checkBallast()
	r.must(r.checkRows())
	j.step("back to Raft", allowed, func() {
		j.addSet("s1", nil, 3)
		j.drain("p1", "p2", "p3")
	})
	j.removeSets("p1", "p2", "p3")
	for _, d := range r.databases {
		r.must(d.primary.fail())
	}
	checkBallast()
	for range 3 {
		j.launch("s1", nil) // spare, as in the beginning
	}
	r.figures = "longest pauses: " + strings.Join(j.longest, ", ")
}

// step does something, and judges the longest pause of a client meanwhile.
func (j *journey) step(what string, allowed time.Duration, do func()) {
	recorded.Pause(j.ctx, time.Second) // Clients leave the nodes that have stopped.
	from := j.recorder.Now()
	do()
	recorded.Pause(j.ctx, time.Second)
	to := j.recorder.Now()
	j.load.rest()() // The calls that are under way count too.
	pause := longestCall(j.recorder.Records(), from, to)
	j.say("%s: took %.1f s, the longest pause %.2f s", what, time.Duration(to-from).Seconds(), pause.Seconds())
	j.longest = append(j.longest, fmt.Sprintf("%s %.2f s", what, pause.Seconds()))
	if pause > allowed {
		j.fault("%s: a client had to wait for %.2f s", what, pause.Seconds())
	}
}

// longestCall returns the longest that an add or a completion took, with all its tries, of those tried between two moments.
func longestCall(records []history.Record, from, to int64) (longest time.Duration) {
	type call struct{ task, token string }
	began := map[call]int64{}
	for _, x := range records {
		if x.Op != history.Add && x.Op != history.Complete || x.Start < from {
			continue
		}
		c := call{x.Task, string(x.Token)}
		if began[c] == 0 {
			began[c] = x.Start
		}
		if began[c] <= to {
			longest = max(longest, time.Duration(x.End-began[c]))
		}
	}
	return longest
}

func (j *journey) inUse() []*node {
	return slices.DeleteFunc(slices.Clone(j.nodes), func(n *node) bool { return !n.running() })
}

// launch starts an empty node in a free place. On a database, it has a name that no node had before.
func (j *journey) launch(set string, d *database) *node {
	n := j.others(j.inUse()...)[0]
	n.set, n.database = set, d
	name := n.name
	if d != nil {
		j.born++
		name = fmt.Sprint("new", j.born)
	}
	j.say("%s starts in the place of %s, for %s", name, n.name, set)
	_, err := n.setAside()
	j.must(err)
	j.must(j.configureAs(n, name, n.data))
	j.start(n)
	return n
}

func (j *journey) retire(nodes ...*node) {
	for _, n := range nodes {
		j.say("stop %s", n.name)
		_, err := n.stop()
		j.must(err)
	}
}

// replaceAll kills all nodes, and starts one new node for each replica set.
func (j *journey) replaceAll() {
	for _, n := range j.nodes {
		n.kill()
	}
	for i, d := range j.databases {
		j.launch(fmt.Sprint("p", i+1), d)
	}
	for _, n := range j.inUse() {
		j.must(n.waitReady(j.ctx, waitLimit))
	}
}

func (j *journey) addSet(set string, d *database, members int32) {
	for range members {
		j.launch(set, d)
	}
	j.operate("add "+set, exists, func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: set, Members: members})
		return err
	})
}

func (j *journey) drain(sets ...string) {
	for _, set := range sets {
		j.operate("drain "+set, "", weigh(set, 0))
	}
	j.settle()
}

// settle waits until each replica set has its share of the buckets, and no others.
func (j *journey) settle() {
	j.must(j.eventually(waitLimit, func() error {
		store, err := j.describe(j.ctx)
		for _, s := range store.GetReplicaSets() {
			if s.Target == nil || s.Buckets["ACTIVE"] != s.GetTarget() || len(s.Moves) > 0 || (s.Weight == 0) != (s.GetTarget() == 0) {
				return fmt.Errorf("%s has the buckets %v, and should have %d", s.Name, s.Buckets, s.GetTarget())
			}
		}
		return err
	}))
}

func (j *journey) removeSets(sets ...string) {
	for _, set := range sets {
		j.must(j.eventually(waitLimit, func() error { return j.drained(set) }))
		j.retire(slices.DeleteFunc(j.inUse(), func(n *node) bool { return n.set != set })...)
		j.removeSet(set)
	}
}
