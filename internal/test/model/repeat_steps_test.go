package model

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// These operations add tasks again while their ids come to lead to other partitions.

// plainTasks makes n new tasks without options.
func (r *run) plainTasks(n int) (tasks []*v1.TaskSpec) {
	for range n {
		tasks = append(tasks, &v1.TaskSpec{Id: r.spec().GetId(), Kind: "k"})
	}
	return tasks
}

// repeat changes the number of partitions, and then adds recent tasks again.
func (r *run) repeat() error {
	tasks := r.plainTasks(1)
	for _, t := range r.q.young() {
		tasks = append(tasks, t.spec)
	}
	return errors.Join(r.set("partitions"), r.addTasks(some(r.r, tasks, 100)))
}

// race adds the same tasks three times at once, while the number of partitions changes.
func (r *run) race() error {
	req, now := &v1.AddTasksRequest{Queue: r.name, Tasks: r.plainTasks(8)}, time.Now()
	var answers [3]*v1.AddTasksResponse
	var errs [3]error
	var wg sync.WaitGroup
	for i := range answers {
		n := r.node()
		wg.Go(func() { answers[i], errs[i] = n.AddTasks(context.Background(), proto.CloneOf(req)) })
	}
	err := r.set("partitions")
	wg.Wait()
	r.note("meanwhile, three times %v\n           -> %v", req, answers)
	if err := errors.Join(err, errors.Join(errs[:]...)); err != nil {
		return err
	}
	// Whichever call was first, together they must have the effect of one.
	results := answers[0].GetResults()
	for _, other := range answers[1:] {
		for i, got := range other.GetResults() {
			if got.GetAlreadyAdded() {
				continue
			}
			if !results[i].GetAlreadyAdded() {
				return fmt.Errorf("task %s is new to two calls", got.GetId())
			}
			results[i] = got
		}
	}
	return r.added(req.GetTasks(), results, now)
}

// crowd fills partitions up to about a backlog cap, and adds the same tasks again when the backlogs may have become known.
func (r *run) crowd() error {
	for _, kind := range []string{"partitions", "scaling"} {
		if err := r.set(kind); err != nil {
			return err
		}
	}
	var tasks []*v1.TaskSpec
	for _, n := range []int{1, 1, 96, 1} {
		if err := errors.Join(r.pass(r.millis(3000).AsDuration()), r.settle()); err != nil {
			return err
		}
		tasks = append(tasks, r.plainTasks(n)...)
		if err := r.addTasks(tasks); err != nil {
			return err
		}
	}
	return nil
}
