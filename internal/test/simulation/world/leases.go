package world

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: the task of a worker that has died comes back when its lease ends, however often its partition changes hands. A lease
// stands still while there is no owner, so only calm time counts.

const (
	abandonedQueue = "abandoned"
	abandonedTask  = "task"
	// abandonedLease is long enough for several faults to fall into it.
	abandonedLease = 20 * time.Second
)

// abandonLeases takes one task again and again, and never answers.
func (w *world) abandonLeases() {
	w.load.create(abandonedQueue, &v1.QueueConfig{Partitions: 1})
	w.await("the task to abandon cannot be added", func(ctx context.Context) error {
		_, err := w.operator.tasks().AddTasks(ctx, &v1.AddTasksRequest{Queue: abandonedQueue, Tasks: []*v1.TaskSpec{{Id: abandonedTask, Kind: "work"}}})
		return err
	})
	var attempt int32
	var calm time.Duration
	for {
		began := process.Now()
		if leased := w.pollAbandoned(); leased != nil {
			attempt = leased.Attempt
			calm = 0
			continue
		}
		if began-w.liveness.changed > w.allowedWait()/2 && w.allServe(nil) {
			calm += process.Now() - began
		}
		if calm < abandonedLease+progressLimit {
			continue
		}
		// The answer to a poll may have been lost.
		switch task := w.findAbandoned(); {
		case task == nil:
		case task.Attempt == attempt:
			w.fail(verdict.Liveness, "a task with a lease of %v has not come back in %v of calm: %v", abandonedLease, calm, task)
		default:
			attempt = task.Attempt
			calm = 0
		}
	}
}

// pollAbandoned returns the task, or nil after about a second.
func (w *world) pollAbandoned() *v1.LeasedTask {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	request := &v1.PollTasksRequest{Queue: abandonedQueue, MaxTasks: 1, Wait: durationpb.New(time.Second), LeaseTime: durationpb.New(abandonedLease)}
	answer, err := w.operator.tasks().PollTasks(ctx, request)
	if err != nil || len(answer.Tasks) == 0 {
		time.Sleep(tick)
		return nil
	}
	return answer.Tasks[0]
}

// findAbandoned returns the task, or nil if the node that it asks cannot tell.
func (w *world) findAbandoned() *v1.Task {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	found, _ := w.operator.tasks().GetTask(ctx, &v1.GetTaskRequest{Queue: abandonedQueue, Id: abandonedTask})
	return found.GetTask()
}
