package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

func ExampleNewMultiWorker() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	mux := switchyard.NewMux()
	mux.HandleFunc("send", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println("sent from", job.Queue)
		return nil
	})
	// While both have tasks, five receipts start for each newsletter.
	queues := []switchyard.WorkerQueue{{Name: "receipts", Weight: 5}, {Name: "newsletters", Weight: 1}}
	go switchyard.NewMultiWorker(client, queues, mux, switchyard.WorkerOptions{Concurrency: 8}).Run(ctx)

	for _, queue := range queues {
		if _, err := client.AddAndAwait(ctx, queue.Name, switchyard.Task{Kind: "send"}); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// sent from receipts
	// sent from newsletters
}

func ExampleBatchHandler() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	for _, amount := range []int{1, 2, 3} {
		if _, err := switchyard.AddJSON(ctx, client, "ledger", "book", amount); err != nil {
			log.Fatal(err)
		}
	}
	mux := switchyard.NewMux()
	mux.Handle("book", switchyard.BatchHandler(switchyard.BatchOptions{Size: 3, Wait: time.Minute},
		func(ctx context.Context, items []*switchyard.BatchItem) error {
			sum := 0
			for _, item := range items {
				amount, err := switchyard.DecodePayload[int](item.Job)
				if err != nil {
					item.Done(err) // fails only this one
					continue
				}
				sum += amount
			}
			fmt.Println("booked", sum, "with one call")
			done()
			return nil
		}))
	if err := switchyard.NewWorker(client, "ledger", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// booked 6 with one call
}
