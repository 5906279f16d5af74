package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// One customer adds many tasks, another one only one. With fairness keys they take turns, and a task of
// priority 1 goes before all of them.
func ExampleTask_fairness() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())

	if _, err := client.AddMany(ctx, "exports", []switchyard.Task{
		{Kind: "export", Payload: []byte("big 1"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("big 2"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("big 3"), FairnessKey: "big"},
		{Kind: "export", Payload: []byte("small 1"), FairnessKey: "small"},
		{Kind: "export", Payload: []byte("urgent"), Priority: 1},
	}); err != nil {
		log.Fatal(err)
	}
	mux := switchyard.NewMux()
	left := 5
	mux.HandleFunc("export", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(string(job.Payload))
		if left--; left == 0 {
			done()
		}
		return nil
	})
	// One task at a time, so that the order can be seen.
	if err := switchyard.NewWorker(client, "exports", mux, switchyard.WorkerOptions{Concurrency: 1}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// urgent
	// big 1
	// small 1
	// big 2
	// big 3
}
