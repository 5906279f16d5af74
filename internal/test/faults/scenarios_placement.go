//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios and steps that are about which node owns a partition.

// switchPlacement begins a gradual switch with the operator's command.
func (r *run) switchPlacement(to string) error {
	r.say("the placement switches to %s", to)
	return r.eventually(waitLimit, func() error {
		_, err := r.switchyard(r.ctx, r.pick(), "cluster", "placement", to, "--over", "4s")
		return err
	})
}

// placedBy waits until every node has finished the switch to a placement, and names owners that fit it.
func (r *run) placedBy(name string) error {
	return r.eventually(waitLimit, func() error {
		ctx, cancel := context.WithTimeout(r.ctx, operatorTime)
		defer cancel()
		for _, n := range r.nodes {
			cluster, err := v1.NewClusterServiceClient(n.admin).DescribeCluster(ctx, &v1.DescribeClusterRequest{})
			if p := cluster.GetPlacement(); p.GetName() != name || p.GetSwitchEnd() != nil {
				return errors.Join(fmt.Errorf("the placement at %s is %v, not %s", n.name, p, name), err)
			}
			queue, err := v1.NewQueueServiceClient(n.admin).DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: mainQueue})
			if err != nil {
				return err
			}
			var owners []string
			for _, p := range queue.GetPartitions() {
				owners = append(owners, p.GetNode())
			}
			if onMaster := slices.Equal(slices.Compact(owners), []string{names(r.masters("s1"))}); onMaster != (name == placement.ByMaster) {
				return fmt.Errorf("with the placement %s, %s names the owners %v", name, n.name, owners)
			}
		}
		return nil
	})
}

// switches changes the placement back and forth, often before the last switch is over.
func switches(r *run) {
	r.setQueue(mainQueue, 16)
	wait := r.killing()
	now := r.placement
	for r.more() {
		now = map[string]string{placement.ByMaster: placement.ByRing, placement.ByRing: placement.ByMaster}[now]
		r.must(r.switchPlacement(now))
		r.pause(1, 5)
	}
	wait()
	r.must(r.placedBy(now))
}

// makeMaster tries to hand s1 to a node, and with it the partitions that follow their master.
func (r *run) makeMaster(n *node) {
	r.say("%s is made the master: %v", n.name, r.eventually(3*time.Second, func() error {
		return r.askCluster(r.ctx, func(ctx context.Context, c v1.ClusterServiceClient) error {
			_, err := c.ChangeMaster(ctx, &v1.ChangeMasterRequest{ReplicaSet: "s1", Node: n.name})
			return err
		})
	}))
}

// recoveries kills ten nodes in turn, and measures how long it takes until all partitions accept tasks again. It uses
// nothing that a release lacks, so that -program can compare versions.
func recoveries(r *run) {
	const queue = "recovery"
	r.setQueue(queue, 4)
	var took []time.Duration
	for range 10 {
		recorded.Pause(r.ctx, 3*time.Second) // A node that has just started takes its partitions.
		victim := r.masterOr(0)
		if r.variant == "replica" {
			victim = r.others(victim)[r.rnd.IntN(2)]
		}
		tasks := v1.NewTaskServiceClient(r.others(victim)[r.rnd.IntN(2)].conn)
		add := func() error { return addEverywhere(r.ctx, tasks, queue) }
		r.must(r.eventually(waitLimit, add))
		began := time.Now()
		victim.kill()
		err := await.Poll(r.ctx, waitLimit, 10*time.Millisecond, add)
		took = append(took, time.Since(began))
		r.say("%s was killed, and the others served after %v", victim.name, took[len(took)-1])
		if err := errors.Join(err, r.up(victim), r.whole()); err != nil {
			r.fault("%v", err)
			return
		}
	}
	r.figures = "recovery, median (longest): " + median(took)
}

// addEverywhere adds so many tasks that each of a few partitions gets some.
func addEverywhere(ctx context.Context, tasks v1.TaskServiceClient, queue string) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTime)
	defer cancel()
	req := &v1.AddTasksRequest{Queue: queue}
	for range 64 {
		req.Tasks = append(req.Tasks, recorded.NewTask(10))
	}
	resp, err := tasks.AddTasks(ctx, req)
	for _, result := range resp.GetResults() {
		if e := result.GetError(); e != nil {
			return fmt.Errorf("a task was not added: %v", e)
		}
	}
	return err
}
