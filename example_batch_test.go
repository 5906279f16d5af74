package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// A report is written when all invoices are, and is mailed after that.
func ExampleBatch() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	batch, err := client.NewBatch(ctx, "billing", switchyard.Task{Kind: "report"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := client.Add(ctx, "billing", switchyard.Task{Kind: "mail", After: []switchyard.TaskRef{batch.Ref()}}); err != nil {
		log.Fatal(err)
	}
	for _, customer := range []string{"ann", "bob"} {
		if _, err := batch.Add(ctx, "billing", switchyard.Task{Kind: "invoice", Payload: []byte(customer)}); err != nil {
			log.Fatal(err)
		}
	}
	if err := batch.Close(ctx); err != nil {
		log.Fatal(err)
	}

	handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(job.Kind)
		if job.Kind == "mail" {
			done()
		}
		return nil
	})
	if err := switchyard.NewWorker(client, "billing", handler, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// invoice
	// invoice
	// report
	// mail
}
