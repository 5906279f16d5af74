package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// An operation changes all tasks that match a filter. A dry run counts them first.
func ExampleQueues_UpdateTasks() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, kind := range []string{"reminder", "newsletter", "reminder"} {
		if _, err := client.Add(ctx, "mail", switchyard.Task{Kind: kind, Delay: time.Hour}); err != nil {
			log.Fatal(err)
		}
	}

	update := switchyard.TaskUpdate{Filter: switchyard.TaskFilter{Kinds: []string{"reminder"}}, Action: switchyard.ActionRunNow}
	for _, update.DryRun = range []bool{true, false} {
		op, err := client.Queues().UpdateTasks(ctx, "mail", update)
		if err == nil {
			op, err = client.Queues().WaitOperation(ctx, "mail", op.ID)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	for op, err := range client.Queues().Operations(ctx, "mail") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%v, dry run %v: %v, %d of %d tasks\n", op.Action, op.DryRun, op.State, op.Changed, op.Examined)
	}
	// Output:
	// run_now, dry run false: done, 2 of 3 tasks
	// run_now, dry run true: done, 2 of 3 tasks
}

// The tasks of a worker that has died need not wait until their leases expire.
func ExampleQueues_UpdateTasks_release() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Add(ctx, "mail", switchyard.Task{Kind: "reminder", LeaseTime: time.Hour}); err != nil {
		log.Fatal(err)
	}
	// This worker takes the task, and is never heard of again.
	if _, err := client.TaskService().PollTasks(ctx, &v1.PollTasksRequest{Queue: "mail", Identity: "host-7:4211"}); err != nil {
		log.Fatal(err)
	}

	filter := switchyard.TaskFilter{Workers: []string{"host-7:4211"}}
	op, err := client.Queues().UpdateTasks(ctx, "mail", switchyard.TaskUpdate{Filter: filter, Action: switchyard.ActionRelease})
	if err == nil {
		op, err = client.Queues().WaitOperation(ctx, "mail", op.ID)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(op.Action, op.Changed)
	// Output: release 1
}
