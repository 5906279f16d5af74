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
	address, stop := exampleServer()
	defer stop()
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
		fmt.Printf("%s: %s\n", reason.Cause, reason.Remedies[0].Text)
	}
	fmt.Println("it never starts because of:", why.Start.Never)
	fmt.Println("with a worker it starts in", why.WhatIfStart.Wait.Round(time.Hour))
	// Output:
	// no_worker: start a worker
	// time: make it due now
	// it never starts because of: no_worker
	// with a worker it starts in 24h0m0s
}
