package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// Dead tasks are kept with their last error. Once the cause is fixed, they are made ready again.
func ExampleQueues_RedriveDead() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Add(ctx, "payments", switchyard.Task{Kind: "charge"}); err != nil {
		log.Fatal(err)
	}

	work := func(handle func() error) {
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("charge", func(context.Context, *switchyard.Job) error { defer done(); return handle() })
		if err := switchyard.NewWorker(client, "payments", mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}
	work(func() error { return switchyard.NotRetryable(errors.New("no such account")) })
	for task, err := range client.Queues().DeadTasks(ctx, "payments") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("dead:", task.LastError)
	}

	redriven, err := client.Queues().RedriveDead(ctx, "payments", switchyard.Redrive{All: true})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("redriven:", redriven)
	work(func() error { fmt.Println("charged"); return nil })
	// Output:
	// dead: no such account
	// redriven: 1
	// charged
}
