package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// An operation changes all tasks that match a filter. A dry run counts them first.
func ExampleQueues_UpdateTasks() {
	address, stop := exampleServer()
	defer stop()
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
