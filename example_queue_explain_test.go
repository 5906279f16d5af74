package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func ExampleQueues_Explain() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	e, err := client.Queues().Explain(ctx, "emails", switchyard.QueueExplainOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if e.Cause == switchyard.QueueHasNoWorkers {
		fmt.Printf("%s; start %d\n", e.Summary, e.Workers.Wanted)
	}
	// Output: no workers are polling; start 1
}

func ExampleQueues_Top() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	if _, err := client.Queues().Create(ctx, "archive", switchyard.QueueConfig{}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "emails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}
	queues, _, err := client.Queues().Top(ctx, switchyard.TopOptions{})
	if err != nil {
		log.Fatal(err)
	}
	for _, q := range queues {
		if q.Explanation != nil {
			fmt.Printf("%s: %s\n", q.Name, q.Explanation.Summary)
		}
	}
	// Output:
	// emails: no workers are polling
	// archive: idle
}
