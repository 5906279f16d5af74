package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
)

// A dead-letter queue lets another worker deal with the tasks that have failed for good.
func ExampleQueueConfig_deadLetterQueue() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	if _, err := client.Queues().Create(ctx, "payments", switchyard.QueueConfig{DeadLetterQueue: "failed"}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "payments", switchyard.Task{Kind: "charge"}); err != nil {
		log.Fatal(err)
	}

	work := func(queue string, handle func(*switchyard.Job) error) {
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("charge", func(_ context.Context, job *switchyard.Job) error { defer done(); return handle(job) })
		if err := switchyard.NewWorker(client, queue, mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}
	work("payments", func(*switchyard.Job) error { return switchyard.NotRetryable(errors.New("no such account")) })
	work("failed", func(job *switchyard.Job) error {
		fmt.Printf("from %s: %s\n", job.Headers[api.HeaderOriginQueue], job.Headers[api.HeaderLastError])
		return nil
	})
	// Output:
	// from payments: no such account
}
