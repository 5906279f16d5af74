//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios in which the store itself changes: members, replica sets, the number of buckets.

// operation is a call of an operator.
type operation = func(context.Context, v1.ClusterServiceClient) error

// operate repeats a call until it succeeds, or until its error has the reason or text that says that an earlier
// try did.
func (r *run) operate(what, done string, do operation) {
	began, first := time.Now(), ""
	err := r.eventually(waitLimit, func() error {
		err := r.askCluster(r.ctx, do)
		if err != nil && done != "" && (reason.Of(err) == done || strings.Contains(err.Error(), done)) {
			return nil
		}
		if err != nil && first == "" {
			first = ", at first: " + err.Error()
		}
		return err
	})
	if err != nil {
		r.fault("%s: %v", what, err)
	}
	r.say("%s: %.1f s%.200s", what, time.Since(began).Seconds(), first)
}

// amid does something while masters of some replica sets suffer, again and again until it is done.
func (r *run) amid(do func(), sets ...string) {
	rnd, done := r.fork(), make(chan struct{})
	var doing sync.WaitGroup
	doing.Go(func() { do(); close(done) })
	recorded.Pause(r.ctx, time.Duration(rnd.IntN(500))*time.Millisecond)
	r.hit(rnd, sets)
	for again := true; again; {
		select {
		case <-done:
			again = false
		case <-time.After(time.Duration(500+rnd.IntN(2000)) * time.Millisecond):
			if r.more() {
				r.hit(rnd, sets[:rnd.IntN(len(sets)+1)])
			}
		}
	}
	doing.Wait()
}

// hit kills masters of replica sets, lets them stand still, or cuts them off, for a moment.
func (r *run) hit(rnd *rand.Rand, sets []string) {
	var heals []func()
	silent := false
	for _, set := range sets {
		n := r.master(set)
		if n == nil {
			continue
		}
		switch rnd.IntN(5) {
		case 0:
			r.say("  %s, master of %s, stands still", n.name, set)
			n.freeze()
			heals = append(heals, n.thaw)
			silent = true
		case 1:
			r.say("  %s, master of %s, is cut off", n.name, set)
			heals = append(heals, r.wires.cut(both(n, r.others(n), true, true)...))
			silent = true
		default:
			r.say("  %s, master of %s, is killed", n.name, set)
			n.kill()
			heals = append(heals, func() { r.start(n) })
		}
	}
	if silent {
		r.pauseBy(rnd, detection-0.4, detection)
	}
	for _, heal := range heals {
		recorded.Pause(r.ctx, time.Duration(100+rnd.IntN(1200))*time.Millisecond)
		heal()
	}
}

func addMember(n *node) operation {
	return func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.AddReplica(ctx, &v1.AddReplicaRequest{ReplicaSet: n.set, Node: n.name})
		return err
	}
}

func removeMember(n *node) operation {
	return func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.RemoveReplica(ctx, &v1.RemoveReplicaRequest{ReplicaSet: n.set, Node: n.name})
		return err
	}
}

// members adds and removes members while nodes suffer.
func members(r *run) {
	for r.more() {
		in, out, err := r.membership()
		if err != nil {
			r.say("%v", err)
			r.pause(0.2, 0.6)
			continue
		}
		var disturbing sync.WaitGroup
		if r.chance(0.7) {
			rnd := r.fork()
			disturbing.Go(func() { r.disturb(rnd) })
		}
		try := func(what string, n *node, do operation) error {
			began := time.Now()
			err := r.askCluster(r.ctx, do)
			r.say("members %s: %s %s, %.1f s, %v", names(in), what, n.name, time.Since(began).Seconds(), err)
			return err
		}
		if len(out) > 0 && (len(in) <= 3 || len(in) == 4 && r.chance(0.3)) {
			n := out[r.rnd.IntN(len(out))]
			_ = try("add", n, addMember(n)) // it may fail while nodes suffer
			disturbing.Wait()
			continue
		}
		n := in[r.rnd.IntN(len(in))]
		err = try("remove", n, removeMember(n))
		disturbing.Wait()
		if now, _, nerr := r.membership(); err == nil && nerr == nil && len(without(now, n)) == len(now) {
			n.kill()
			r.anew(n) // it is surely out, so it may begin anew
		}
	}
}

// ---- replica sets that come and go

// newSets makes the spare nodes replica sets of their own: s2, s3 and so on.
func newSets(r *run) error {
	var errs []error
	for i, n := range r.nodes[r.scenario.members():] {
		n.set = fmt.Sprintf("s%d", i+2)
		errs = append(errs, r.configure(n))
	}
	return errors.Join(errs...)
}

// ballast fills a queue that nobody polls, so that buckets have some size. check wants all of it at the end.
func (r *run) ballast(tasks int) (check func()) {
	const name = "ballast"
	r.setQueue(name, 8)
	recorder := history.NewRecorder() // of no interest: the count says all
	c := newClient(r.fork(), recorder, r.nodes, name, "ballast", callTime)
	noise := rand.NewChaCha8([32]byte{})
	for left := tasks; left > 0; left -= perAdd {
		var specs []*v1.TaskSpec
		for range min(left, perAdd) {
			// Moves ingest tables only if the rows do not compress to little.
			spec := recorded.NewTask(64 << 10)
			_, _ = noise.Read(spec.Payload)
			specs = append(specs, spec)
		}
		if len(c.add(r.ctx, specs...)) > 0 {
			r.fault("the other queue cannot be filled")
		}
	}
	return func() {
		err := r.eventually(waitLimit, func() error {
			counts, err := c.node().Counts(r.ctx)
			if c.next(); err == nil && counts.GetReady() != int64(tasks) {
				err = fmt.Errorf("%v instead of %d tasks", counts, tasks)
			}
			return err
		})
		if err != nil {
			r.fault("the other queue: %v", err)
		}
	}
}

func addSet(name string) operation {
	return func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: name, Members: 1})
		return err
	}
}

func weigh(name string, weight float64) operation {
	return func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.UpdateReplicaSet(ctx, &v1.UpdateReplicaSetRequest{Name: name, Weight: &weight})
		return err
	}
}

// send moves all buckets to a replica set; some may fail.
func (r *run) send(to string) {
	moved, failed := uint32(0), 0
	err := r.askCluster(r.ctx, func(ctx context.Context, s v1.ClusterServiceClient) error {
		moves, err := s.MoveBuckets(ctx, &v1.MoveBucketsRequest{Buckets: []*v1.BucketSpan{{First: 1, Last: uint32(r.buckets)}}, ReplicaSet: to})
		for err == nil {
			var now *v1.MoveBucketsResponse
			if now, err = moves.Recv(); err == nil {
				moved, failed = now.GetMoved(), failed+len(now.GetFailed())
			}
		}
		return err
	})
	ingested := 0.0
	for _, n := range r.nodes {
		ingested += n.metric("switchyard_store_ingested_bytes_total")
	}
	r.say("buckets to %s: %d moved, %d not, %v; running nodes have ingested %.0f MiB", to, moved, failed, err, ingested/(1<<20))
}

func rebalance(r *run) {
	r.setQueue(mainQueue, 8)
	defer r.ballast(200)()
	r.slowWires(time.Duration(r.seed%3*5) * time.Millisecond) // so that moves take longer
	r.amid(func() { r.operate("add s2", exists, addSet("s2")) }, "s1")
	r.amid(func() { r.operate("add s3", exists, addSet("s3")) }, "s1", "s2")
	sets := []string{"s1", "s2", "s3"}
	for r.more() {
		to, weighed, weight := sets[r.rnd.IntN(3)], sets[r.rnd.IntN(3)], float64(r.rnd.IntN(4))
		r.rnd.Shuffle(len(sets), func(i, j int) { sets[i], sets[j] = sets[j], sets[i] })
		r.amid(func() {
			_ = r.askCluster(r.ctx, weigh(weighed, weight)) // it may fail, and is set right in the end
			r.send(to)
		}, sets[:1+r.rnd.IntN(2)]...)
		r.pause(0, 1)
	}
	for _, set := range sets {
		r.operate("the usual weight of "+set, "", weigh(set, 1))
	}
}

// slowWires slows all wires down until the faults are over.
func (r *run) slowWires(by time.Duration) {
	var ways []way
	for _, n := range r.nodes {
		ways = append(ways, both(n, r.others(n), true, false)...)
	}
	r.atEnd(r.wires.slow(by/2, ways...)) // each way is in the list twice
}

// drained tells whether a replica set has no buckets left.
func (r *run) drained(set string) error {
	return r.askCluster(r.ctx, func(ctx context.Context, s v1.ClusterServiceClient) error {
		buckets, err := s.DescribeBuckets(ctx, &v1.DescribeBucketsRequest{})
		if err == nil && len(buckets.GetSilent()) > 0 {
			err = fmt.Errorf("%v are silent", buckets.GetSilent())
		}
		for _, p := range buckets.GetPlaces() {
			if p.GetReplicaSet() == set {
				err = fmt.Errorf("buckets %d to %d are still there, %s", p.GetFirst(), p.GetLast(), p.GetState())
			}
		}
		return err
	})
}

func (r *run) removeSet(set string) {
	r.operate("remove "+set, "NO_SUCH_REPLICASET", func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.RemoveReplicaSet(ctx, &v1.RemoveReplicaSetRequest{Name: set})
		return err
	})
}

// drains adds a replica set, drains it and removes it. Its old directory may come back by mistake.
func drains(r *run) {
	r.setQueue(mainQueue, 8)
	defer r.ballast(100)()
	n := r.nodes[len(r.nodes)-1]
	for r.more() {
		r.amid(func() { r.operate("add "+n.set, exists, addSet(n.set)) }, "s1")
		r.amid(func() { r.send(n.set) }, []string{"s1", n.set}[r.rnd.IntN(2)])
		r.amid(func() { r.operate("drain "+n.set, "", weigh(n.set, 0)) }, []string{"s1", n.set}[r.rnd.IntN(2)])
		if err := r.eventually(waitLimit, func() error { return r.drained(n.set) }); err != nil {
			r.fault("%s is not drained: %v", n.set, err)
			return
		}
		if _, err := n.stop(); err != nil {
			r.fault("%v", err)
		}
		r.removeSet(n.set)
		if r.chance(0.5) {
			n.excuse(true) // it may refuse
			r.start(n)
			err := n.waitReady(r.ctx, 2*time.Second)
			r.say("the old directory of %s came back; ready: %v", n.name, err == nil)
			n.kill()
			n.excuse(false)
		}
		r.anew(n)
	}
	r.operate("add "+n.set+" for good", exists, addSet(n.set))
}

// ---- the number of buckets

// doublings doubles bucket_count twice, with kills in and between the steps. With even seeds tables are as
// large as usual, so that the rows on a crashed node's disk are far behind its log.
func doublings(r *run) {
	r.setQueue(mainQueue, 8)
	defer r.ballast(100)()
	for round := 0; round < 2 || r.more(); round++ {
		r.amid(func() {
			r.operate("start to double", "", func(ctx context.Context, s v1.ClusterServiceClient) error {
				_, err := s.StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
				return err
			})
		}, "s1")
		r.buckets *= 2
		for _, n := range r.choose(len(r.nodes)) {
			if err := r.configure(n); err != nil {
				r.fault("%v", err)
			}
			if r.chance(0.5) {
				n.kill()
			} else if _, err := n.stop(); err != nil {
				r.fault("%v", err)
			}
			r.start(n)
			if r.chance(0.3) { // another one, which may have the old count
				other := r.pick()
				r.say("%s has the new count; kill %s", n.name, other.name)
				other.kill()
				r.pause(0, 0.7)
				r.start(other)
			}
			if err := n.waitReady(r.ctx, waitLimit); err != nil {
				r.fault("with the new count: %v", err)
			}
		}
		if r.chance(0.4) {
			r.say("kill all before the end")
			r.killAll()
		}
		r.amid(func() {
			r.operate("finish to double", "is not being doubled", func(ctx context.Context, s v1.ClusterServiceClient) error {
				_, err := s.FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{})
				return err
			})
		}, "s1")
		if r.chance(0.5) {
			r.say("kill all after the end")
			r.killAll()
		}
		if err := r.whole(); err != nil {
			r.fault("%v", err)
		}
		r.say("%d buckets", r.buckets)
	}
}

func usualTables(r *run) error {
	if r.seed%2 == 0 {
		for _, n := range r.nodes {
			n.env = nil
		}
	}
	return nil
}

func (r *run) killAll() {
	for _, n := range r.nodes {
		n.kill()
	}
	r.start(r.nodes...)
}
