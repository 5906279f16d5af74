package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// A task has not started, and nobody knows why.
func ExampleClient_Explain() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	task, err := client.Add(ctx, "invoices", switchyard.Task{Kind: "send", Delay: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	why, err := client.ExplainWhatIf(ctx, "invoices", task.ID, switchyard.WhatIf{MoreWorkers: 1})
	if err != nil {
		log.Fatal(err)
	}
	for _, reason := range why.Reasons {
		fmt.Println("it waits for:", reason.Cause)
		for _, remedy := range reason.Remedies {
			fmt.Println("you could", remedy.Text)
		}
	}
	fmt.Println("it never starts because of:", why.Start.Never)
	fmt.Println("with a worker it starts in", why.WhatIfStart.Wait.Round(time.Hour))
	// Output:
	// it waits for: no_worker
	// you could start a worker
	// it waits for: time
	// it never starts because of: no_worker
	// with a worker it starts in 24h0m0s
}
