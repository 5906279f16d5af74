package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func ExampleQueues() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	queues := client.Queues()

	if _, err := queues.Create(ctx, "emails", switchyard.QueueConfig{MaxAttempts: 10}); err != nil {
		log.Fatal(err)
	}
	_, err = queues.Create(ctx, "emails", switchyard.QueueConfig{})
	fmt.Println("exists:", errors.Is(err, switchyard.ErrQueueAlreadyExists))

	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	description, err := queues.Describe(ctx, "emails")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(description.Name, "has", description.Counts.Ready, "ready task and", description.Config.MaxAttempts, "attempts for each")
	// Output:
	// exists: true
	// emails has 1 ready task and 10 attempts for each
}
