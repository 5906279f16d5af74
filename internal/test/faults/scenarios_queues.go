//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios that are about queues: their partitions, leases and settings.

// setQueue gives a queue its partitions, and makes it when it is not there.
func (r *run) setQueue(name string, partitions int32) {
	r.putQueue(name, &v1.QueueConfig{LeaseTime: durationpb.New(leaseTime), Partitions: partitions})
}

// putQueue creates a queue or, if it exists, changes only its partitions.
func (r *run) putQueue(name string, config *v1.QueueConfig) {
	err := r.eventually(waitLimit, func() error {
		return r.askQueues(r.ctx, func(ctx context.Context, q v1.QueueServiceClient) error {
			_, err := q.CreateQueue(ctx, &v1.CreateQueueRequest{Queue: name, Config: config})
			if status.Code(err) == codes.AlreadyExists {
				_, err = q.UpdateQueue(ctx, &v1.UpdateQueueRequest{Queue: name, Config: config, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
			}
			return err
		})
	})
	if err != nil {
		r.fault("queue %s with %d partitions: %v", name, config.Partitions, err)
	}
}

// killing kills nodes one after the other, the master half of the time, until the faults are over.
func (r *run) killing() (wait func()) {
	rnd := r.fork()
	var all sync.WaitGroup
	all.Go(func() {
		for r.more() {
			n := r.nodes[rnd.IntN(len(r.nodes))]
			if m := r.master("s1"); m != nil && rnd.IntN(2) == 0 {
				n = m
			}
			r.say("kill %s", n.name)
			n.kill()
			r.pauseBy(rnd, 0.3, 1.2)
			r.start(n)
			r.pauseBy(rnd, 1, 2.5)
		}
	})
	return all.Wait
}

// insist has one node after the other do something until one has done it, as an operator would.
func (r *run) insist(what string, do func(*recorded.Client) error) {
	began := time.Now()
	at := r.rnd.IntN(len(r.nodes))
	err := r.eventually(waitLimit, func() error {
		at = (at + 1) % len(r.nodes)
		return do(r.client(r.nodes[at]))
	})
	if err != nil {
		r.fault("%s: %v", what, err)
	}
	r.say("%s: %.1f s", what, time.Since(began).Seconds())
}

func (r *run) redrive() {
	r.insist("redrive", func(c *recorded.Client) error { return c.Redrive(r.ctx) })
}

// changes grows and shrinks a queue, pauses it, sets it and redrives its dead tasks.
func changes(r *run) {
	defer r.setQueue(mainQueue, 1)
	defer r.killing()()
	queue := func(what string, do func(context.Context, v1.QueueServiceClient) error) {
		r.say("%s: %v", what, r.askQueues(r.ctx, do)) // it may fail while nodes are down
		r.pause(0.1, 0.8)
	}
	r.atEnd(func() {
		err := r.eventually(waitLimit, func() error {
			return r.askQueues(r.ctx, func(ctx context.Context, q v1.QueueServiceClient) error {
				_, err := q.ResumeQueue(ctx, &v1.ResumeQueueRequest{Queue: mainQueue})
				return err
			})
		})
		if err != nil {
			r.fault("resume: %v", err)
		}
	})
	for r.more() {
		partitions := int32([]int{16, 1, 5, 1}[r.rnd.IntN(4)])
		r.setQueue(mainQueue, partitions)
		r.say("%d partitions", partitions)
		r.pause(0.2, 1)
		if r.chance(0.5) {
			queue("pause", func(ctx context.Context, q v1.QueueServiceClient) error {
				_, err := q.PauseQueue(ctx, &v1.PauseQueueRequest{Queue: mainQueue})
				return err
			})
			queue("resume", func(ctx context.Context, q v1.QueueServiceClient) error {
				_, err := q.ResumeQueue(ctx, &v1.ResumeQueueRequest{Queue: mainQueue})
				return err
			})
		}
		// Tasks without a time to live of their own get the queue's. It is long, so none of them may expire.
		config := &v1.QueueConfig{MaxAttempts: int32(900 + r.rnd.IntN(100)), TimeToLive: durationpb.New(time.Duration(1+r.rnd.IntN(3)) * time.Hour)}
		queue("other settings", func(ctx context.Context, q v1.QueueServiceClient) error {
			_, err := q.UpdateQueue(ctx, &v1.UpdateQueueRequest{Queue: mainQueue, Config: config,
				UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"max_attempts", "time_to_live"}}})
			return err
		})
		if r.chance(0.5) {
			r.redrive()
		}
	}
}

// removals purges, cancels, redrives, and deletes the queue, while nodes are killed.
func removals(r *run) {
	defer r.killing()()
	r.atEnd(r.redrive)
	for r.more() {
		r.pause(0.3, 1.2)
		switch r.rnd.IntN(7) {
		case 0, 1:
			dead := r.chance(0.5)
			r.insist(fmt.Sprintf("purge, dead ones too: %v", dead), func(c *recorded.Client) error { return c.Purge(r.ctx, dead) })
		case 2:
			r.insist("delete", func(c *recorded.Client) error { return c.Drop(r.ctx) })
			r.setQueue(mainQueue, int32([]int{1, 4, 16}[r.rnd.IntN(3)]))
		case 3, 4:
			r.redrive()
		default:
			ids := r.waiting(10)
			for _, id := range ids {
				r.insist("cancel", func(c *recorded.Client) error {
					err := c.Cancel(r.ctx, id)
					if code := status.Code(err); code == codes.NotFound || code == codes.FailedPrecondition {
						return nil // it has ended in another way
					}
					return err
				})
			}
		}
	}
}

// waiting are tasks that were acknowledged and that no worker has had.
func (r *run) waiting(most int) (ids []string) {
	seen := map[string]bool{}
	records := r.recorder.Records()
	for _, x := range records {
		if x.Op != history.Add {
			seen[x.Task] = true
		}
	}
	for i := len(records) - 1; i >= 0 && len(ids) < most; i-- {
		if x := records[i]; x.Op == history.Add && x.Outcome == history.OK && !seen[x.Task] {
			seen[x.Task] = true
			ids = append(ids, x.Task)
		}
	}
	return ids
}

// reloads loses the master while partitions with many leases are loaded.
func reloads(r *run) {
	r.setQueue(mainQueue, 16)
	r.slowWires(10 * time.Millisecond) // so that loading takes a while
	rnd := r.fork()
	var hoarding sync.WaitGroup
	hoarding.Go(func() { // takes many tasks and leaves them alone
		c := newClient(rnd, r.recorder, r.nodes, mainQueue, "hoarder", callTime)
		for r.more() {
			c.poll(r.ctx, 30, 100*time.Millisecond)
			recorded.Pause(r.ctx, 100*time.Millisecond)
		}
	})
	defer hoarding.Wait()
	for r.more() {
		m := r.master("s1")
		if m == nil {
			recorded.Pause(r.ctx, 100*time.Millisecond)
			continue
		}
		other := r.others(m)[r.rnd.IntN(2)]
		if r.placement == placement.ByMaster {
			r.makeMaster(other)
			r.pause(0, 0.1) // It is loading them.
		}
		other.kill() // its partitions are loaded elsewhere
		between := time.Duration(r.rnd.IntN(2500)) * time.Millisecond
		recorded.Pause(r.ctx, between)
		m = cmp.Or(r.master("s1"), m)
		m.kill()
		r.say("kill %s and %v later %s, the master", other.name, between, m.name)
		r.pause(0, 0.5)
		r.start(m, other)
		r.pause(1, 2.5)
	}
}

// abandoned wants a task back some time after its lease, though its partition is loaded anew before a lease
// of its length would end. It goes on until the task has come back once.
func abandoned(r *run) {
	const name, lease = "abandoned", 4 * time.Second
	// Failovers take a part of the time, more of it on a busy machine.
	allowed := lease + 12*time.Second + r.soon
	r.setQueue(name, 1)
	c := newClient(r.fork(), r.recorder, r.nodes, name, "abandoning", time.Second)
	if len(c.add(r.ctx, recorded.NewTask(10))) > 0 {
		r.fault("no task could be added")
		return
	}
	rnd := r.fork()
	ctx, stop := context.WithCancel(r.ctx)
	var killing sync.WaitGroup
	killing.Go(func() {
		for recorded.Pause(ctx, 2300*time.Millisecond+time.Duration(rnd.IntN(500))*time.Millisecond) {
			owners := slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return n.metric("switchyard_matching_loaded_partitions") == 0 })
			r.say("kill %s, who have partitions", names(owners))
			for _, n := range owners {
				n.kill()
			}
			r.start(owners...)
		}
	})
	came := 0
	for taken := time.Now(); r.ctx.Err() == nil && (r.more() || came < 2); {
		tasks, err := c.node().Poll(r.ctx, 1, 300*time.Millisecond, lease)
		if err != nil {
			c.next()
			recorded.Pause(r.ctx, 20*time.Millisecond)
		}
		if len(tasks) > 0 {
			r.say("the task came after %v", time.Since(taken))
			taken = time.Now()
			came++
		}
		if time.Since(taken) > allowed {
			r.fault("a task with a lease of %v did not come back for %v", lease, allowed)
			break
		}
	}
	stop()
	killing.Wait()
	err := r.eventually(waitLimit, func() error {
		tasks := c.poll(r.ctx, 1, time.Second)
		if c.complete(r.ctx, tasks...); len(tasks) == 0 {
			return errors.New("it did not come")
		}
		return nil
	})
	if err != nil {
		r.fault("the abandoned task: %v", err)
	}
}

// ---- orderly stops

// rolls restarts one node after the other as operations.md says, and no call may fail for good.
func rolls(r *run) {
	for r.more() {
		for _, n := range r.nodes {
			began := time.Now()
			code, err := n.stop()
			took := time.Since(began)
			if err != nil || code != 0 || took > 5*time.Second {
				r.fault("%s stopped in %v with exit code %d, error %v: %s", n.name, took, code, err, n.lastWords())
			}
			r.start(n)
			if err := errors.Join(n.waitReady(r.ctx, waitLimit), r.whole()); err != nil {
				r.fault("%v", err)
			}
			r.say("%s stopped in %.2f s and was back after %.2f s", n.name, took.Seconds(), time.Since(began).Seconds())
		}
	}
	if left := r.load.unanswered.Load(); left > 0 {
		r.fault("%d adds were given up", left)
	}
	for _, x := range r.recorder.Records() {
		if x.Op == history.Add && x.Outcome == history.Refused {
			r.fault("an add was refused: %s", x.Note)
			break // one tells enough
		}
	}
}

// stops tells nodes to stop, and kills them while they do.
func stops(r *run) {
	defer r.impatient()()
	for r.more() {
		victims := r.choose(1 + r.rnd.IntN(min(2, len(r.nodes))))
		if m := r.master("s1"); m != nil && r.chance(0.5) {
			victims = []*node{m}
		}
		for _, n := range victims {
			after := time.Duration(r.rnd.IntN(1500)) * time.Millisecond
			r.say("%s is told to stop, and killed after %v", n.name, after)
			n.signal(syscall.SIGTERM)
			recorded.Pause(r.ctx, after)
			n.kill()
		}
		r.pause(0, 0.5)
		r.start(victims...)
		r.pause(0, 2)
	}
}

// aparts takes a node's gossip away, or that and its wires, so that two nodes believe that they own a
// partition.
func aparts(r *run) {
	defer r.impatient()()
	r.setQueue(mainQueue, 4)
	for r.more() {
		n := r.masterOr(0.5)
		others := r.others(n)
		ways := both(n, others, false, true)
		switch r.variant {
		case "wire":
			ways = append(ways, both(n, others[:1], true, false)...)
		case "wires", "dies":
			ways = append(ways, both(n, others, true, false)...)
		}
		r.say("%s loses its gossip: %s", n.name, r.variant)
		heal := r.wires.cut(ways...)
		r.pause(3, 6)
		if r.variant == "dies" {
			n.kill()
		}
		heal()
		r.start(n)
		r.pause(0.2, 2)
	}
}

// ---- a single node

func dev(durability string) func(*run) error {
	return func(r *run) error {
		n := r.nodes[0]
		if n.runAlone(); n.database == nil {
			n.args = append(n.args, "--durability", durability)
		}
		return nil
	}
}

func everySecond(r *run) {
	defer r.impatient()()
	n := r.nodes[0]
	for r.more() {
		r.start(n)
		if r.chance(0.25) { // while it reads its log
			r.pause(0, 0.1)
			n.kill()
			continue
		}
		if err := n.waitReady(r.ctx, waitLimit); err != nil {
			r.fault("%v", err)
		}
		r.pause(0.2, 1.2)
		if r.chance(0.25) { // while it stops
			n.signal(syscall.SIGTERM)
			r.pause(0, 0.06)
		}
		n.kill()
	}
	r.start(n)
}
