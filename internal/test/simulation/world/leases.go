package world

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: the task of a worker that has died comes back when its lease ends, however often its partition changes hands. A lease
// stands still while there is no owner, so only the time of polls that succeed counts.

const (
	abandonedQueue = "abandoned"
	abandonedTask  = "00000000-0000-7000-8000-000000000001"
	// abandonedLease is long enough for several faults to fall into it.
	abandonedLease = 30 * time.Second
	pollWait       = time.Second
)

func (w *world) startAbandoning() {
	w.load.create(abandonedQueue, &v1.QueueConfig{Partitions: 1})
	w.await("the task to abandon cannot be added", func(ctx context.Context) error {
		_, err := w.load.client.Add(ctx, abandonedQueue, switchyard.Task{ID: abandonedTask, Kind: "work"})
		return err
	})
	go w.abandonLeases()
}

// abandonLeases takes the task again and again, and never answers.
func (w *world) abandonLeases() {
	var attempt int32
	var polled, excused, allowed time.Duration
	for {
		began := process.Now()
		answer, err := w.pollAbandoned()
		switch {
		case err != nil:
			time.Sleep(tick)
		case len(answer.Tasks) > 0:
			attempt = answer.Tasks[0].Attempt
			polled = 0
		// No lease runs out while a result could be waiting for space.
		case slices.ContainsFunc(w.nodes, func(n *node) bool { return n.diskFault.full || n.freed > excused }):
			polled = 0
			excused = process.Now()
		// Nor can an owner end one while its disk is stalled, although it answers polls.
		case slices.ContainsFunc(w.nodes, func(n *node) bool { return n.diskFault.slow > slowestDisk && n.isMaster() }):
		case w.allServe(nil):
			polled += min(process.Now()-began, pollWait)
		}
		// The time that a slow disk has cost is still lost when the disk is fast again.
		if polled == 0 {
			allowed = 0
		}
		allowed = max(allowed, w.allowedWait())
		if polled < abandonedLease+allowed {
			continue
		}
		// The answer to a poll may have been lost.
		switch task := w.findAbandoned(); {
		case task == nil:
			time.Sleep(tick)
		case task.Attempt == attempt:
			w.fail(verdict.Liveness, "a task with a lease of %v has not come back in %v of polls: %v", abandonedLease, polled, task)
		default:
			attempt = task.Attempt
			polled = 0
		}
	}
}

func (w *world) pollAbandoned() (*v1.PollTasksResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*pollWait)
	defer cancel()
	request := &v1.PollTasksRequest{Queue: abandonedQueue, MaxTasks: 1, Wait: durationpb.New(pollWait), LeaseTime: durationpb.New(abandonedLease)}
	return w.operator.tasks().PollTasks(ctx, request)
}

// findAbandoned returns the task, or nil if the node that it asks cannot tell.
func (w *world) findAbandoned() *v1.Task {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	found, _ := w.operator.tasks().GetTask(ctx, &v1.GetTaskRequest{Queue: abandonedQueue, Id: abandonedTask})
	return found.GetTask()
}
